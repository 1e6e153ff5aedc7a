/**
 * A cursor in the program's own store, such as a database or a browser's `localStorage`.
 *
 * @module
 */
import { SingleFlight } from "../../../platform/async/single_flight.ts";
import { wrapError } from "../../../platform/errors/bus_error.ts";
import { errorMessage } from "../../../platform/runtime/errors.ts";
import { type Cursor, type CursorRecord, CursorState } from "./cursor.ts";

/**
 * Where a subscription keeps its cursor: a text that is replaced whole. It has the filters, about 100 further bytes,
 * and as many for each event that was acknowledged before an earlier one.
 */
export interface CursorStore {
  /** Returns the text that was saved last, `undefined` if there is none. */
  load(): Promise<string | undefined> | string | undefined;
  /** Replaces the text. The next call comes after the promise has resolved. */
  save(text: string): Promise<void> | void;
}

/** A cursor in a {@linkcode CursorStore}. */
export class StoredCursor implements Cursor {
  readonly state: CursorState = new CursorState();
  readonly #store: CursorStore;
  /** Serializes the saves. Changes that are made during a save share the next one. */
  readonly #saves = new SingleFlight();

  private constructor(store: CursorStore) {
    this.#store = store;
  }

  /**
   * Opens a cursor.
   *
   * @param store the store, which may be empty
   * @throws {BusError} If the store cannot be read, or holds another text than a cursor's.
   */
  static async open(store: CursorStore): Promise<StoredCursor> {
    const cursor = new StoredCursor(store);
    try {
      const text = await store.load();
      if (text !== undefined) cursor.#load(text);
    } catch (error) {
      throw wrapError(error, `cannot read the cursor from its store: ${errorMessage(error)}`);
    }
    return cursor;
  }

  record(record: CursorRecord): Promise<void> {
    this.state.add(record);
    return this.#saves.runShared("", () => this.#save());
  }

  /** Does nothing, since the caller owns the store. */
  [Symbol.dispose](): void {}

  #load(text: string): void {
    const records = JSON.parse(text);
    if (typeof records?.[0]?.position !== "string") {
      throw new Error("another program wrote it; delete the saved cursor to start again");
    }
    for (const record of records) this.state.add(record);
  }

  async #save(): Promise<void> {
    try {
      await this.#store.save(JSON.stringify(this.state.compact()));
    } catch (error) {
      throw wrapError(error, `cannot save the cursor in its store: ${errorMessage(error)}`);
    }
  }
}
