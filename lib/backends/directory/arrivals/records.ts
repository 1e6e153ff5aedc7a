/**
 * Records of the events in a directory, while a follower follows it.
 *
 * @module
 */
import type { Settled } from "../../../bus/position/position.ts";
import { ArrivalsWriter } from "./arrivals_file.ts";
import { LateArrivals } from "./late_arrivals.ts";
import { ArrivalLog } from "./log.ts";
import { isDatedBefore } from "../names/name.ts";
import { type PastArrivals, PastArrivalsReader } from "./past_arrivals.ts";
import { RecentArrivals } from "./recent_arrivals.ts";
import type { Searcher } from "../names/shared_search.ts";
import { TombstonesReader } from "../prune/tombstones_file.ts";

/** The recorded arrivals since a subscriber's position. */
export interface ArrivalsSince {
  /**
   * The events that it wants and that have arrived here since, if this process reported the position. Some of them may
   * have been removed.
   */
  readonly arrived: readonly string[] | undefined;
  /** The arrivals at the servers of the bus, if another process reported the position. */
  readonly past: PastArrivals | undefined;
  /** Whether some of the arrivals are not recorded any more. Late events may then have come and gone unnoticed. */
  readonly areForgotten: boolean;
}

/** The records of one directory. */
export class DirectoryRecords {
  /** The directory. */
  readonly path: string;
  /** The events that have arrived and that a subscription has yet to read. */
  readonly log: ArrivalLog = new ArrivalLog();
  /** The events that have arrived since the follower started. */
  readonly recent: RecentArrivals = new RecentArrivals();
  /** The late ones of them. */
  readonly late: LateArrivals;
  /** The events that arrived at other servers, and at this one before it was restarted. */
  readonly past: PastArrivalsReader;
  /** The removed events. */
  readonly tombstones: TombstonesReader;
  /** Whether to write the arrivals into a file. */
  readonly #isServer: boolean;
  /** That file, while the follower runs. */
  #file: ArrivalsWriter | undefined;
  #settled: string | undefined;

  /**
   * @param path the directory
   * @param isServer whether to write the arrivals into a file
   */
  constructor(path: string, isServer: boolean) {
    this.path = path;
    this.#isServer = isServer;
    this.past = new PastArrivalsReader(path);
    this.late = new LateArrivals(`${path}/events`);
    this.tombstones = new TombstonesReader(path);
  }

  /**
   * Each event that arrived before this moment was added, or was there when the follower started; `undefined` before
   * the first listing.
   */
  get settled(): string | undefined {
    return this.#settled;
  }

  /** Records that each arrival is added from now on. */
  begin(): void {
    this.recent.begin();
    this.late.begin();
  }

  /**
   * Records which events were there when the follower started. A client that resumes at a moment soon after that would
   * otherwise receive them again, or a gap for those that have been removed.
   *
   * @param names the events that are dated since a time shortly before the start
   * @param since that time: ISO 8601, UTC
   */
  wereThere(names: readonly string[], since: string): void {
    const arrivals = this.#arrivals;
    if (arrivals === undefined) return;
    for (const name of names) arrivals.add(name);
    try {
      for (const name of this.tombstones.read().latest) if (!isDatedBefore(name, since)) arrivals.add(name);
    } catch {
      // A subscription that resumes needs the tombstones, too, and reports why they cannot be read.
    }
  }

  /** Finds out what arrived before and after the position of a subscriber that resumes. */
  async arrivalsSince(settled: Settled | undefined, searcher: Searcher): Promise<ArrivalsSince> {
    // A digest shows more: which events the subscriber has handled, in any order.
    if (settled === undefined || settled.digest !== undefined) {
      return { arrived: undefined, past: undefined, areForgotten: false };
    }
    const arrived = await this.recent.afterSettled(settled, searcher);
    if (arrived !== undefined) return { arrived, past: undefined, areForgotten: false };
    const past = await this.past.find(settled);
    return { arrived, past, areForgotten: past?.isComplete !== true };
  }

  /** Adds an event that has arrived. The bus itself adds it to the log, if a subscription matches. */
  add(name: string): void {
    this.missed(name);
    this.late.add(name);
  }

  /**
   * Adds an event that was removed before it was found. So a subscriber that resumes from before the event learns of
   * the gap.
   */
  missed(name: string): void {
    this.recent.add(name);
    this.#arrivals?.add(name);
  }

  get #arrivals(): ArrivalsWriter | undefined {
    return this.#isServer ? this.#file ??= new ArrivalsWriter(this.path) : undefined;
  }

  /** Records that each event that arrived before a moment has been added. */
  settledBefore(moment: string): void {
    this.#settled = moment;
    this.recent.settled(moment);
    this.#arrivals?.settled(moment);
  }

  /** Forgets all records that are only complete while the follower runs. */
  clear(): void {
    this.#settled = undefined;
    this.recent.clear();
    this.late.clear();
    this.past.forget();
    this.#file?.[Symbol.dispose]();
    this.#file = undefined;
  }
}
