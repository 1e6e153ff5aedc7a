/**
 * The events of a directory that are to become jobs of a work group, and the position after those that are jobs
 * already.
 *
 * The position is a cursor: `DIR/work/GROUP/position.RANDOM`. The journal names the file and how much of it counts. So
 * the jobs and the position always belong together, wherever a process is killed. Only the process that adds jobs
 * writes to its file.
 *
 * @module
 */
import type { SubscribeOptions, Subscription } from "../../../bus/bus.ts";
import { GapError } from "../../../bus/errors.ts";
import { CursorState } from "../../../bus/position/cursor.ts";
import type { Position } from "../../../bus/position/position.ts";
import { REJECT, warn } from "../../../bus/subscription/subscription.ts";
import type { WorkOptions } from "../../../bus/work.ts";
import { discard } from "../../../internal/files/locked_file.ts";
import { syncDirectory, unlessMissing } from "../../../internal/files/paths.ts";
import { readPlain } from "../../../internal/files/plain_file.ts";
import { EventBatches } from "../../../work/event_batches.ts";
import type { EventFeed } from "../../../work/group_store.ts";
import { shareAsEvents } from "../layout.ts";
import { keyOf } from "../names/lists.ts";
import { checkedPath, type GroupPart } from "./group_files.ts";
import { appendWithReserve } from "./reserve.ts";

/**
 * How far back the position names events one by one, in milliseconds. A directory needs it only until its first
 * listing.
 */
const WINDOW_MS = 5000;

const PREFIX = "position.";

/** Matches the files of positions, and the new journals that a killed process could not rename. */
const REPLACED = /^(?:position|jobs)\./;

/**
 * A position as the journal names it. Another user may have written another text there, which could lead out of the
 * directory.
 */
const POSITION = /^position\.\w+ \d+$/;

/**
 * Time for which a file stays once another one has taken its place, in milliseconds. A process may have just read its
 * name in the journal. After a power cut, the journal may be that of half a minute earlier.
 */
const KEPT_MS = 60_000;

/** Minimum size of a position's file, in bytes, for a much shorter file to replace it. */
const MIN_BYTES = 64 * 1024;

/** Events that have become jobs. */
interface Added {
  readonly ids: readonly string[];
  /** When they were added, in milliseconds since 1970. */
  readonly at: number;
  /** {@linkcode Subscription.settled} and {@linkcode Subscription.listed} after the last of them. */
  readonly settled?: string;
  readonly listed?: string;
}

/** Options of an {@linkcode EventSource}. */
export interface EventSourceOptions {
  /** The directory of the bus. */
  readonly bus: string;
  /** The directory of the group, within that of the bus. */
  readonly group: GroupPart;
  /** Subscribes to the events of the group, whose payloads are not needed. */
  readonly subscribe: (options: SubscribeOptions) => Subscription;
  /** The position that the journal names; empty in a new group. */
  readonly position: string;
  /** Whether the position must survive a power cut. */
  readonly isSynced: boolean;
}

/** Maximum bytes of a file with a position. Another user of the directory may have made it. */
const MAX_POSITION_BYTES = 64 * 1024 * 1024;

/**
 * Reads a position.
 *
 * @param directory the directory of the group
 * @param position as the journal names it
 * @returns the cursor there
 * @throws {Error} If it cannot be read.
 */
export function readPosition(directory: string, position: string): CursorState {
  if (!POSITION.test(position)) throw new Error(`${JSON.stringify(position)} is not a position`);
  const [name, size] = position.split(" ");
  const bytes = unlessMissing(() =>
    readPlain(`${directory}/${name}`, false, MAX_POSITION_BYTES).subarray(0, Number(size))
  );
  if (bytes === undefined) throw new Error(`${directory}/${name} is missing; delete the group to begin again`);
  const [first, ...lines] = new TextDecoder().decode(bytes).split("\n");
  const cursor = new CursorState(WINDOW_MS);
  for (const record of JSON.parse(first)) cursor.restore(record);
  for (const line of lines) {
    const added = parseAdded(line);
    if (added === undefined) break;
    const { ids, at, settled, listed } = added;
    for (const id of ids) {
      if (listed === undefined) cursor.restore({ seen: id, time: keyOf(id).time, recorded: at });
      else cursor.record(keyOf(id), { listed });
    }
    const last = ids.at(-1);
    if (last !== undefined && settled !== undefined) cursor.record(keyOf(last), { settled });
  }
  return cursor;
}

/**
 * Parses a line. Returns `undefined` for the empty text after the last line, and for a line that a power cut has
 * damaged. The events from there on become jobs again.
 */
function parseAdded(line: string): Added | undefined {
  try {
    return JSON.parse(line);
  } catch {
    return undefined;
  }
}

/** The events after a position, in the order of arrival. */
export class EventSource implements EventFeed {
  readonly ready: Promise<void>;
  readonly #options: EventSourceOptions;
  readonly #subscription: Subscription;
  readonly #batches: EventBatches;
  readonly #cursor: CursorState;
  #file: Deno.FsFile | undefined;
  #name = "";
  #size = 0;
  /** Whether there may be files of earlier positions. */
  #isNew = false;
  /** The events of the last batch, and the moment after them. */
  #added: string[] = [];
  #moment: Pick<Added, "settled" | "listed"> = {};

  /**
   * Subscribes.
   *
   * @param options where the events are
   * @param from where a new group begins
   */
  constructor(options: EventSourceOptions, from: WorkOptions["from"] = "start") {
    const { bus, group, position, subscribe } = options;
    this.#options = options;
    this.#cursor = position === "" ? new CursorState(WINDOW_MS) : readPosition(`${bus}/${group}`, position);
    const start: Position | typeof from = position === "" ? from : this.#cursor.position;
    this.#subscription = subscribe({ from: start, windowMs: WINDOW_MS, ...REJECT });
    this.#batches = new EventBatches(this.#subscription);
    this.ready = this.#subscription.ready.then((begun) => {
      if (begun !== undefined && position === "") this.#cursor.begin(begun);
      else if (begun !== undefined) this.#cursor.resume(begun);
    });
  }

  async next(max: number): Promise<readonly string[] | undefined> {
    this.#added = [];
    for (;;) {
      try {
        const count = await this.#batches.next(max, ({ id }) => this.#added.push(id));
        const { settled, listed } = this.#subscription;
        return count === 0 ? undefined : this.#record({ settled, listed });
      } catch (error) {
        if (!(error instanceof GapError)) throw error;
        warn(error);
        this.#cursor.recordGap(error.until);
        if (this.#added.length > 0) return this.#record({});
      }
    }
  }

  /** Records the events of a batch once. A full disk may delay the change that stores them, which then begins again. */
  #record(moment: Pick<Added, "settled" | "listed">): readonly string[] {
    this.#moment = moment;
    for (const id of this.#added) this.#cursor.record(keyOf(id), moment);
    return this.#added;
  }

  position(stored: string): string {
    // From here on, no process needs the files of earlier positions.
    if (this.#isNew && stored.startsWith(`${this.#name} `)) {
      this.#isNew = false;
      this.#removeOthers();
    }
    if (this.#file === undefined || (this.#size > MIN_BYTES && this.#cursor.canForgetMost())) this.#create();
    else {
      const line = `${JSON.stringify({ ids: this.#added, at: Date.now(), ...this.#moment })}\n`;
      this.#size = appendWithReserve(this.#options.bus, this.#file, this.#size, line);
      if (this.#options.isSynced) this.#file.syncDataSync();
    }
    return `${this.#name} ${this.#size}`;
  }

  async stop(): Promise<void> {
    await this.#subscription.return();
  }

  close(): void {
    this.#file?.close();
    this.#file = undefined;
  }

  /** Creates a file with the present position. If there is no room for it, the old file stays in use. */
  #create(): void {
    const { bus, group } = this.#options;
    const directory = checkedPath(bus, group);
    const name = `${PREFIX}${crypto.randomUUID().slice(0, 8)}`;
    const path = `${directory}/${name}`;
    const file = Deno.openSync(path, { write: true, createNew: true });
    try {
      shareAsEvents(bus, { path, file });
      const size = appendWithReserve(bus, file, 0, `${JSON.stringify(this.#cursor.compact())}\n`);
      // After a power cut, the journal must not name an empty file.
      file.syncDataSync();
      if (this.#options.isSynced) syncDirectory(directory);
      this.#file?.close();
      [this.#file, this.#name, this.#size, this.#isNew] = [file, name, size, true];
    } catch (error) {
      discard({ path, file });
      throw error;
    }
  }

  /** Removes the files of earlier positions and of killed processes. */
  #removeOthers(): void {
    const { bus, group } = this.#options;
    const directory = checkedPath(bus, group);
    for (const { name } of Deno.readDirSync(directory)) {
      if (!REPLACED.test(name) || name === this.#name) continue;
      unlessMissing(() => {
        const changed = Deno.lstatSync(`${directory}/${name}`).mtime?.getTime() ?? 0;
        if (Date.now() - changed > KEPT_MS) Deno.removeSync(`${directory}/${name}`);
      });
    }
  }
}
