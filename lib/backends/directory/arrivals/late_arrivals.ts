/**
 * Remembers which events arrived late in a directory, and when. A late event arrives more than two seconds after the
 * date in its name. All others arrived about when they are dated. So the events since a moment are found without a look
 * at each file.
 *
 * Late events are recorded while the directory is followed. For older events, their files show when they arrived: see
 * {@linkcode changeTimeOf}. These are read once, when a subscriber first resumes from so long ago. A million files take
 * 4 s, in slices.
 *
 * @module
 */
import { inSlices, isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { CLOCK_TOLERANCE_MS } from "../../../bus/position/position.ts";
import { millisecondsOf } from "../../../bus/event/time.ts";
import { CHANGE_TIME_STEP_MS, changeTimeOf } from "./late_events.ts";
import { timeOf } from "../names/name.ts";

/** Maximum delay of an event that is not late, in milliseconds. */
const PUNCTUAL_MS = 2000;

/** Number of late events that are remembered, and for a while up to twice as many: about 8 MB. */
const MAX_REMEMBERED = 50_000;

/** An event, and a time in milliseconds since 1970 by which it had arrived. */
interface LateArrival {
  readonly name: string;
  readonly arrived: number;
}

/** The late events of one directory. */
export class LateArrivals {
  readonly #directory: string;
  /** In order of arrival. */
  #late: LateArrival[] = [];
  /** Each event that arrived late since this time is remembered: milliseconds since 1970. */
  #knownSince = Infinity;
  #scan: Promise<readonly LateArrival[]> | undefined;
  /** An event is late if it arrives now and its name comes before this one. This changes each second. */
  #edge = "";
  #edgeSecond = 0;

  /** @param directory the directory of the event files */
  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Records that each arrival is added from now on. */
  begin(): void {
    this.#knownSince = Math.min(this.#knownSince, Date.now());
  }

  /** Forgets all events. Until the next call of {@linkcode begin}, arrivals may be missing. */
  clear(): void {
    this.#late = [];
    this.#knownSince = Infinity;
    this.#scan = undefined;
  }

  /** Records an arrival. */
  add(name: string): void {
    const now = Date.now();
    const second = Math.floor(now / 1000);
    if (second !== this.#edgeSecond) {
      this.#edgeSecond = second;
      this.#edge = new Date(now - PUNCTUAL_MS + 1000).toISOString().slice(0, 19);
    }
    // A name begins with its date.
    if (name >= this.#edge) return;
    this.#late.push({ name, arrived: now });
    if (this.#late.length > 2 * MAX_REMEMBERED) this.#forgetOldest();
  }

  /**
   * Returns the late events that arrived since a moment, and possibly some that arrived up to three seconds before it.
   *
   * @param moment ISO 8601
   * @param names the names of all events in the directory
   */
  async since(moment: string, names: readonly string[]): Promise<string[]> {
    const edge = millisecondsOf(moment) - CLOCK_TOLERANCE_MS;
    const late = edge >= this.#knownSince ? this.#late : await this.#scanned(names);
    const since = new Set<string>();
    await inSlices(late.length, (i) => {
      if (late[i].arrived >= edge) since.add(late[i].name);
    });
    return [...since];
  }

  /** Returns all late events: those that the files show, and those that have arrived meanwhile. */
  async #scanned(names: readonly string[]): Promise<readonly LateArrival[]> {
    // Subscribers that resume at the same time share it, for example all clients of a server that was restarted.
    const scan = this.#scan ??= this.#askFiles(names);
    const found = await scan;
    // The first of them stores the result, unless clear() was called meanwhile.
    if (this.#scan === scan) {
      this.#scan = undefined;
      this.#late = [...found, ...this.#late].sort((a, b) => a.arrived - b.arrived);
      this.#knownSince = 0;
      if (this.#late.length > MAX_REMEMBERED) this.#forgetOldest();
    }
    return [...found, ...this.#late];
  }

  async #askFiles(names: readonly string[]): Promise<readonly LateArrival[]> {
    const late: LateArrival[] = [];
    for (const name of names) {
      const changed = changeTimeOf(`${this.#directory}/${name}`);
      if (changed !== undefined) {
        const arrived = changed + CHANGE_TIME_STEP_MS;
        if (arrived > millisecondsOf(timeOf(name)) + PUNCTUAL_MS) late.push({ name, arrived });
      }
      if (isTurnOver()) await yieldToEventLoop();
    }
    return late;
  }

  #forgetOldest(): void {
    this.#late = this.#late.slice(-MAX_REMEMBERED);
    this.#knownSince = Math.max(this.#knownSince, this.#late[0].arrived + 1);
  }
}
