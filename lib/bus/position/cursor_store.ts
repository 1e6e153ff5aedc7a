/**
 * A cursor in the program's own store, such as a database or a browser's `localStorage`.
 *
 * @module
 */
import { type Cursor, CursorState, type Progress } from "./cursor.ts";
import { BusError } from "../errors.ts";
import type { EventKey } from "../event/event.ts";
import type { Position } from "./position.ts";
import { messageOf } from "../../internal/errors.ts";

/**
 * Where a subscription keeps its cursor: a text that is replaced whole. It has about 100 bytes for each event of the
 * last seconds, and for up to a thousand stored events.
 */
export interface CursorStore {
  /** Returns the text that was saved last, `undefined` if there is none. */
  load(): Promise<string | undefined> | string | undefined;
  /** Replaces the text. The next call comes after the promise has resolved. */
  save(text: string): Promise<void> | void;
}

/** A cursor in a {@linkcode CursorStore}. */
export class StoredCursor implements Cursor {
  readonly #store: CursorStore;
  readonly #state: CursorState;
  #isNew = true;
  #saving: Promise<void> = Promise.resolve();
  #next: Promise<void> | undefined;

  private constructor(store: CursorStore, state: CursorState) {
    this.#store = store;
    this.#state = state;
  }

  /**
   * Opens a cursor.
   *
   * @param store the store, which may be empty
   * @param windowMs how far back events are remembered one by one, where the bus does not report when events arrived
   * @throws {BusError} If the store cannot be read, or holds another text than a cursor's.
   */
  static async open(store: CursorStore, windowMs: number): Promise<StoredCursor> {
    const cursor = new StoredCursor(store, new CursorState(windowMs));
    try {
      const text = await store.load();
      if (text !== undefined) {
        for (const record of JSON.parse(text)) cursor.#state.restore(record);
        cursor.#isNew = false;
      }
    } catch (error) {
      throw new BusError(`cannot read the cursor from its store: ${messageOf(error)}`, { cause: error });
    }
    return cursor;
  }

  get position(): Position | undefined {
    return this.#isNew ? undefined : this.#state.position;
  }

  async begin(position: Position): Promise<void> {
    if (this.#isNew) this.#state.begin(position);
    else if (!this.#state.resume(position)) return;
    this.#isNew = false;
    await this.#save();
  }

  returned(event: EventKey): void {
    this.#state.returned(event);
  }

  async record(event: EventKey, progress: Progress = {}): Promise<void> {
    this.#state.record(event, progress);
    await this.#save();
  }

  async recordGap(until: EventKey): Promise<void> {
    if (this.#state.recordGap(until) !== undefined) await this.#save();
  }

  /** The store is the program's own. */
  [Symbol.dispose](): void {}

  /** Saves the state. Calls that come during a save share the next one. */
  #save(): Promise<void> {
    this.#next ??= this.#saving.then(() => {
      this.#next = undefined;
      const saving = this.#saveNow();
      this.#saving = saving.catch(() => {});
      return saving;
    });
    return this.#next;
  }

  async #saveNow(): Promise<void> {
    try {
      await this.#store.save(JSON.stringify(this.#state.compact()));
    } catch (error) {
      throw new BusError(`cannot save the cursor in its store: ${messageOf(error)}`, { cause: error });
    }
  }
}
