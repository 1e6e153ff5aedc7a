/**
 * Remembers the last arrivals in a directory, in order of arrival. A subscriber that resumes after one of them, or at a
 * moment within their time, receives each event that arrived since, with any date.
 *
 * Names are packed as in {@linkcode ArrivalLog}. 32,768 to 65,536 of them take 2 to 4 MB, and their times up to 1 MB.
 *
 * @module
 */
import { CLOCK_TOLERANCE_MS, type Settled } from "../../../bus/position/position.ts";
import { millisecondsOf } from "../../../bus/event/time.ts";
import { ArrivalLog } from "./log.ts";
import { type Searcher, SharedSearch } from "../names/shared_search.ts";

/** Minimum number of arrivals that are remembered. */
const MIN_REMEMBERED = 32_768;

/** Maximum number of moments that are remembered. */
const MAX_MOMENTS = 1024;

/** Maximum difference between `Date.now()` and `systemClock()`, which provides the moments, in milliseconds. */
const OWN_TOLERANCE_MS = 3;

/** The position of the first arrival at a time, in milliseconds since 1970. */
interface Mark {
  readonly time: number;
  readonly position: number;
}

/** The last arrivals. */
export class RecentArrivals {
  readonly #log = new ArrivalLog();
  readonly #search = new SharedSearch(this.#log);
  #marks: Mark[] = [];
  /** Since when all arrivals are recorded, in milliseconds since 1970. */
  #begun = Infinity;
  #isWhole = true;
  /**
   * The moments that this process has reported, each with the position of the next arrival. Those of other processes
   * may be by another clock.
   */
  readonly #moments = new Map<string, number>();

  /** Records that each arrival is added from now on. */
  begin(): void {
    this.#begun = Date.now();
  }

  /** Adds an arrival. */
  add(name: string): void {
    const time = Date.now();
    const position = this.#log.push(name);
    if (time !== this.#marks.at(-1)?.time) this.#marks.push({ time, position });
    const { size } = this.#log;
    if (size >= 2 * MIN_REMEMBERED) this.#log.trim([{ position: this.#log.end - MIN_REMEMBERED }]);
    if (this.#log.size === size) return;
    const first = this.#log.end - this.#log.size;
    this.#marks = this.#marks.filter(({ position }) => position >= first);
    this.#isWhole = false;
  }

  /** Records a moment: each event that arrived before it has been added. ISO 8601. */
  settled(moment: string): void {
    this.#moments.set(moment, this.#log.end);
    if (this.#moments.size <= MAX_MOMENTS) return;
    for (const oldest of this.#moments.keys()) {
      this.#moments.delete(oldest);
      return;
    }
  }

  /**
   * Finds the events that arrived after an event, in order of arrival.
   *
   * @param name the event's name
   * @param searcher the subscription that wants them
   * @returns `undefined` if the arrival of that event is not remembered
   */
  async after(name: string, searcher: Searcher): Promise<readonly string[] | undefined> {
    const position = this.#log.positionOf(name);
    return position === undefined ? undefined : await this.#find(position + 1, searcher);
  }

  /** Finds the events from a position on; `undefined` if the log has dropped some of them. */
  async #find(position: number, searcher: Searcher): Promise<readonly string[] | undefined> {
    const found = await this.#search.find(position, searcher);
    return position < this.#log.end - this.#log.size ? undefined : found;
  }

  /**
   * Finds the events that have arrived since a position, in order of arrival. Some of them may have been removed.
   *
   * @param settled the moment that this process reported, and the last event that was delivered in order of arrival
   * @param searcher the subscription that wants them
   * @returns `undefined` if another process reported the moment, or if some of the events are not remembered
   */
  async afterSettled({ time, last }: Settled, searcher: Searcher): Promise<readonly string[] | undefined> {
    const settled = this.#moments.get(time);
    if (settled === undefined) return undefined;
    const position = last === undefined ? undefined : this.#log.positionOf(last, this.#log.end - settled);
    return await this.#find(Math.max(settled, (position ?? -1) + 1), searcher);
  }

  /**
   * Finds the events that have arrived since a moment, and possibly some that arrived shortly before, in order of
   * arrival.
   *
   * @param moment ISO 8601, as this process or another one reported it
   * @param searcher the subscription that wants them
   * @returns `undefined` if some of them are not remembered
   */
  async since(moment: string, searcher: Searcher): Promise<readonly string[] | undefined> {
    const isOwn = this.#moments.has(moment);
    const edge = millisecondsOf(moment) - (isOwn ? OWN_TOLERANCE_MS : CLOCK_TOLERANCE_MS);
    if (!isOwn && edge < this.#begun) return undefined;
    if (!this.#isWhole && !(this.#marks[0]?.time < edge)) return undefined;
    const first = this.#marks.find(({ time }) => time >= edge);
    return first === undefined ? [] : await this.#find(first.position, searcher);
  }

  /** Forgets all arrivals. Until the next call of {@linkcode begin}, some may be missing. */
  clear(): void {
    this.#log.clear();
    this.#marks = [];
    this.#moments.clear();
    this.#begun = Infinity;
    this.#isWhole = true;
  }
}
