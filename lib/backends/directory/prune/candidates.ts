/**
 * Selects the events of a directory that prune removes.
 *
 * @module
 */
import { timeAt } from "../../../bus/event/time.ts";
import { isTurnOver, type Waiting, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { filterInSlices, sortInSlices } from "../names/lists.ts";
import { isNameAfter, timeOf } from "../names/name.ts";
import { NameSet } from "../names/set.ts";
import { LatestNames } from "../subscribe/latest_names.ts";

/** Limits of a directory. An event over any of them is removed. */
export interface PruneLimits {
  /**
   * Maximum age of an event in milliseconds. Both the date in its name and the time of the last write to its file must
   * be older. So a new event of a publisher whose clock is behind stays.
   */
  readonly olderThanMs?: number;
  /** Maximum number of events. The newest stay. */
  readonly keep?: number;
  /** Maximum bytes of all payloads together. The newest events stay. */
  readonly maxBytes?: number;
  /** Whether the last event of each topic stays, even beyond the limits. `@default {false}` */
  readonly keepLatest?: boolean;
}

/** Rests if a time slice is over. */
type Turn = () => Promise<void> | undefined;

/** An event to remove. */
export interface PruneCandidate {
  /** The name of its file. */
  readonly name: string;
  /** Size of its payload in bytes; 0 if the file has not been read. */
  readonly bytes: number;
}

/** Maximum number of names that are kept between the two passes. So a small directory is read once. */
const MAX_KEPT_NAMES = 100_000;

/** Selects events by some limits. */
export class PruneCandidates {
  readonly #directory: string;
  readonly #overLimits: readonly OverLimit[];
  readonly #oldest: number;
  readonly #latest: LatestNames | undefined;
  #ahead = 0;
  #total = 0;

  /** Whether {@linkcode check} has to look at the file of an event. */
  readonly #isChecked: boolean;

  /**
   * @param bus the directory
   * @param limits the limits
   * @param isHasty whether the sizes of the events are not needed
   */
  constructor(bus: string, { olderThanMs, keep, maxBytes, keepLatest }: PruneLimits, isHasty = false) {
    this.#isChecked = !isHasty || olderThanMs !== undefined;
    this.#directory = `${bus}/events`;
    this.#oldest = olderThanMs === undefined ? 0 : Math.max(0, Date.now() - olderThanMs);
    this.#latest = keepLatest ? new LatestNames() : undefined;
    const overLimits: OverLimit[] = [];
    if (keep !== undefined) overLimits.push(new OverLimit(keep, () => 1));
    if (maxBytes !== undefined) overLimits.push(new OverLimit(maxBytes, (name) => this.#stat(name)?.size ?? 0));
    this.#overLimits = overLimits;
  }

  /**
   * Number of events that are dated in the future. They are not selected before their time has come. Their publisher's
   * clock is ahead. If they counted as the newest, the events of all other publishers would be removed in their place.
   */
  get ahead(): number {
    return this.#ahead;
  }

  /** Number of events that are not dated in the future. */
  get total(): number {
    return this.#total;
  }

  /**
   * Selects the events.
   *
   * @param turn is called and awaited for each file
   * @param waiting is called with each promise that is not work of this process, so that the caller can measure the
   * work
   * @returns the names of their files, in the order of events; {@linkcode check} excludes files that are younger than
   * their names
   */
  async find(turn: Turn, waiting: Waiting): Promise<readonly string[]> {
    let names: readonly string[] | undefined;
    if (this.#overLimits.length > 0) {
      const kept: string[] = [];
      await this.#each(this.#read(waiting, kept), turn, (name, time) => {
        for (const overLimit of this.#overLimits) overLimit.count(name, time);
      });
      if (kept.length <= MAX_KEPT_NAMES) names = kept;
      for (const overLimit of this.#overLimits) overLimit.counted();
    }
    const found: string[] = [];
    const oldest = timeAt(this.#oldest);
    await this.#each(names ?? this.#read(waiting), turn, (name, time) => {
      let mayGo = time < oldest;
      for (const overLimit of this.#overLimits) mayGo = overLimit.look(name, time) || mayGo;
      if (mayGo) found.push(name);
      this.#latest?.add(name);
    });
    return await waiting(this.#select(found, oldest));
  }

  /**
   * Selects the events that are over a limit, and sorts them. A publisher can date a million events in the same second.
   */
  async #select(names: readonly string[], oldest: string): Promise<readonly string[]> {
    for (const overLimit of this.#overLimits) await overLimit.looked();
    return await sortInSlices(
      await filterInSlices(names, (name) => {
        return this.#latest?.has(name) !== true && (timeOf(name) < oldest || this.#isOverLimit(name));
      }),
    );
  }

  /**
   * Checks a selected event.
   *
   * @param name the name of its file
   * @returns `undefined` if it stays after all, or is missing
   */
  check(name: string): PruneCandidate | undefined {
    if (!this.#isChecked) return { name, bytes: 0 };
    const info = this.#stat(name);
    if (info === undefined) return undefined;
    const isYoung = (info.mtime?.getTime() ?? 0) >= this.#oldest;
    return isYoung && !this.#isOverLimit(name) ? undefined : { name, bytes: info.size };
  }

  #isOverLimit(name: string): boolean {
    const time = timeOf(name);
    return this.#overLimits.some((overLimit) => overLimit.has(name, time));
  }

  async #each(
    names: readonly string[] | AsyncIterable<string>,
    turn: Turn,
    look: (name: string, time: string) => void,
  ): Promise<void> {
    let now = timeAt(Date.now() + 1);
    this.#ahead = 0;
    this.#total = 0;
    const lookAt = (name: string) => {
      const time = timeOf(name);
      if (time === "") return;
      // Other processes publish meanwhile.
      if (time >= now) now = timeAt(Date.now() + 1);
      if (time < now) {
        look(name, time);
        this.#total++;
      } else {
        this.#ahead++;
      }
    };
    if (Array.isArray(names)) {
      for (const name of names) {
        lookAt(name);
        const rest = turn();
        if (rest !== undefined) await rest;
      }
      return;
    }
    for await (const name of names) {
      lookAt(name);
      const rest = turn();
      if (rest !== undefined) await rest;
    }
  }

  /**
   * Reads the names of possible events, each once. Keeps up to one more than {@linkcode MAX_KEPT_NAMES} of them.
   *
   * A disk in memory can list its files twice while another process removes some. Events that count twice would push
   * others over the limit.
   */
  async *#read(waiting: Waiting, kept?: string[]): AsyncIterable<string> {
    const listed = new NameSet();
    const entries = Deno.readDir(this.#directory)[Symbol.asyncIterator]();
    for (let next = await waiting(entries.next()); !next.done; next = await entries.next()) {
      const { name, isFile, isSymlink } = next.value;
      if ((!isFile && !isSymlink) || !listed.add(name)) continue;
      if (kept !== undefined && kept.length <= MAX_KEPT_NAMES) kept.push(name);
      yield name;
    }
  }

  #stat(name: string): Deno.FileInfo | undefined {
    return unlessMissing(() => Deno.lstatSync(`${this.#directory}/${name}`));
  }
}

/**
 * Finds the oldest events of a directory, beyond a limit, without sorting all of them. Usually few of a million events
 * are over a limit, and sorting all of them would block the event loop.
 *
 * The caller passes all events twice. The first pass adds up the events of each second, which shows the second in which
 * the limit is reached. The second pass collects the events of that second, and only these are sorted.
 */
class OverLimit {
  readonly #limit: number;
  readonly #measure: (name: string) => number;
  /** The amount in each second. */
  readonly #seconds = new Map<number, number>();
  /** The second in which the limit is reached, the amount that fits in it, and its events. */
  #edge: { readonly second: number; readonly room: number; readonly names: string[] } | undefined;
  #oldestToStay: string | undefined;

  /**
   * @param limit the amount of the newest events that stays
   * @param measure returns the amount of an event, for example 1 or its size
   */
  constructor(limit: number, measure: (name: string) => number) {
    this.#limit = limit;
    this.#measure = measure;
  }

  /** Adds an event in the first pass. */
  count(name: string, time: string): void {
    const second = secondOf(time);
    this.#seconds.set(second, (this.#seconds.get(second) ?? 0) + this.#measure(name));
  }

  /** Ends the first pass. */
  counted(): void {
    let room = this.#limit;
    for (const second of Float64Array.from(this.#seconds.keys()).sort().reverse()) {
      const amount = this.#seconds.get(second) ?? 0;
      if (amount > room) {
        this.#edge = { second, room, names: [] };
        break;
      }
      room -= amount;
    }
    this.#seconds.clear();
  }

  /** Adds an event in the second pass. Returns whether it may be over the limit. */
  look(name: string, time: string): boolean {
    if (this.#edge === undefined) return false;
    const second = secondOf(time);
    if (second === this.#edge.second) this.#edge.names.push(name);
    return second <= this.#edge.second;
  }

  /** Ends the second pass. */
  async looked(): Promise<void> {
    if (this.#edge === undefined) return;
    let { room } = this.#edge;
    for (const name of (await sortInSlices(this.#edge.names)).toReversed()) {
      room -= this.#measure(name);
      if (room < 0) break;
      this.#oldestToStay = name;
      if (isTurnOver()) await yieldToEventLoop();
    }
  }

  /** Whether an event is over the limit. Call it after both passes. */
  has(name: string, time: string): boolean {
    if (this.#edge === undefined) return false;
    const second = secondOf(time);
    if (second !== this.#edge.second) return second < this.#edge.second;
    return this.#oldestToStay === undefined || isNameAfter(this.#oldestToStay, name);
  }
}

/** Returns the digits of a time, up to its second, as a number. */
function secondOf(time: string): number {
  return Number(time.slice(0, 19).replaceAll(/\D/g, ""));
}
