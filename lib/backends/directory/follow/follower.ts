/**
 * Follows a directory of events: reports each event that arrives, once, in the order of arrival.
 *
 * A watch event reports an event at once, but `Deno.watchFs` may drop it. A listing finds every event, but takes
 * seconds in a large directory. So each change also leads to a listing soon. Ollie's publishers add the names of events
 * to `DIR/recent/`, which is read a few milliseconds after each watch event. So if watch events were dropped, only the
 * events of other publishers, such as a shell script, wait for a listing.
 *
 * If a watch event was dropped, the next one would overtake it. So the follower then holds events back until the recent
 * names or a listing have shown which events come before them. It holds them for two seconds at most, and for 30 ms in
 * a large directory.
 *
 * What happens to an event in each state (`tests/backends/directory/follow/follower_states_test.ts` walks this table):
 *
 * | state    | watch event | listing                               | own publish | timer                                       |
 * | -------- | ----------- | ------------------------------------- | ----------- | ------------------------------------------- |
 * | missing  | none comes  | shows none                            | report      | every 50 ms: if `events/` exists, list it   |
 * | starting | hold        | old, except held events that it lacks | report      | none                                        |
 * | in order | report      | report, but hold the newest           | report      | every second: list if the directory changed |
 * | in doubt | hold        | report, but hold the newest           | hold        | after 5 ms: report the recent names         |
 * | stopped  | ignore      | ignore                                | none comes  | none                                        |
 *
 * - Missing: `events/` does not exist. Starting: the first listing has not ended. An event dated during it counts as
 *   new.
 * - In doubt: a watch event may have been dropped. The first watch event after that begins this state. It ends when the
 *   queue of watch events is empty, and a listing or the recent names have made up for the dropped ones.
 * - The newest: an event dated less than 20 ms before the listing or during it. The listing may miss an earlier one.
 *
 * @module
 */
import { BusError } from "../../../bus/errors.ts";
import { SETTLING_MS } from "../../../bus/position/position.ts";
import { formatTime, systemClock } from "../../../bus/event/time.ts";
import { awaitFiles, forSeconds } from "../../../internal/files/await_files.ts";
import { isOutOfFiles, reasonOf } from "../../../internal/errors.ts";
import { FollowedDirectory } from "./followed_directory.ts";
import { type HeldEvent, HeldEvents } from "./held_events.ts";
import { type ListedNames, ListingSchedule, type ListingTime } from "./listing_schedule.ts";
import { parseName, sortNames, timeOf } from "../names/name.ts";
import { RecentNamesPoll } from "./recent_names_reader.ts";
import { TombstonesReader } from "../prune/tombstones_file.ts";
import { ReportedNames } from "./reported_names.ts";
import { scanEvents } from "./scan.ts";

/** Maximum time that an event is held back in a small directory, in milliseconds. A listing soon shows the order. */
const HOLD_MS = 2000;
/** The same in a larger directory. */
const SHORT_HOLD_MS = 30;

/** Maximum number of events in a directory that counts as small. */
const SMALL_DIRECTORY = 20_000;

/**
 * The next listing is urgent if more than this part of a directory's events is new. Until that listing, a cursor grows
 * with each new event, since it names them. Divided among so many events, the cost of a listing is small.
 */
const GROWTH = 1 / 4;

/** Time from the date of an event until it is in the directory, in milliseconds, for most events. */
const WRITING_MS = 20;

/** Time until a watch event has come, in milliseconds, for most events. */
const WATCH_MS = 10;

/** Callbacks of a {@linkcode DirectoryFollower}. */
export interface FollowerListener {
  /** An event has arrived. */
  arrived(name: string): void;
  /** Each event that arrived before a moment has been reported, or was there at the start: ISO 8601, UTC. */
  settled(moment: string): void;
  /** These events were there at the start, and are dated since a time shortly before it: ISO 8601, UTC. */
  wereThere?(names: readonly string[], since: string): void;
  /** An event may have arrived during the first listing, which shows it as an old one. */
  overtaken?(name: string): void;
  /** An event arrived after one listing, and was pruned before the next one could show it. */
  missed(name: string): void;
  /** The directory cannot be read any more. No callback follows. */
  failed(error: BusError): void;
}

/** The last listing that has ended. */
interface LastListing extends ListingTime {
  /** Modification time of the directory when it began, in milliseconds since 1970. */
  readonly modified: number;
  /** Number of events that it showed. */
  readonly entries: number;
}

/** Follows one directory of events. */
export class DirectoryFollower {
  readonly #bus: string;
  readonly #listener: FollowerListener;
  readonly #directory: FollowedDirectory;
  readonly #recentNames: RecentNamesPoll;
  readonly #listings: ListingSchedule;
  readonly #reported = new ReportedNames();
  readonly #tombstones: TombstonesReader;
  readonly #held = new HeldEvents(() => this.#heldForLong());
  #isStopped = false;
  /** Whether a watch event may have been dropped since the last listing began. */
  #isInDoubt = false;
  /** `undefined` until the first listing has ended. */
  #lastListing: LastListing | undefined;
  /** Number of events reported since the last listing began. */
  #reportedCount = 0;
  /** Names reported during the current listing, which may or may not show them; `undefined` if there is none. */
  #reportedMeanwhile: string[] | undefined;
  #hasChangedMeanwhile = false;
  /** When the last listing began; `undefined` once all events that it showed have been reported. */
  #unsettled: string | undefined;

  /**
   * @param bus the directory whose `events/` is followed
   * @param listener receives the events
   */
  constructor(bus: string, listener: FollowerListener) {
    this.#bus = bus;
    this.#listener = listener;
    this.#tombstones = new TombstonesReader(bus);
    this.#directory = new FollowedDirectory(bus, {
      appeared: (name) => this.#appeared(name),
      changed: () => this.#listLater(),
      knowsDropped: () => this.#knowsDropped(),
      caughtUp: () => this.#caughtUp(),
      failed: (error) => this.#fail(error),
    });
    this.#recentNames = new RecentNamesPoll(bus, {
      named: (name) => this.#named(name),
      matched: () => this.#directory.watcher?.awaitIdle(),
    });
    this.#listings = new ListingSchedule((isCollecting) => {
      const isInTime = forSeconds();
      return awaitFiles(() => this.#list(isCollecting), () => !this.#isStopped && isInTime());
    }, () => this.#listIfChanged());
  }

  /**
   * Starts to follow the directory. Events that are in it already do not count as arrived. If the directory is missing,
   * the follower waits for it, and all events in it count.
   *
   * @returns once no event that arrives can be missed
   * @throws {BusError} If the directory cannot be read.
   */
  async start(): Promise<void> {
    try {
      this.#directory.find();
      this.#recentNames.skip();
      await this.#listings.now(false);
      this.#directory.keepLooking();
    } catch (error) {
      this.stop();
      throw this.#failure(error);
    }
  }

  /**
   * Stops following the directory. No callback follows.
   *
   * @returns once the current listing has ended, too
   */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#directory.close();
    this.#held.takeAll();
    this.#recentNames.close();
    await this.#listings.stop();
  }

  /**
   * Lists the events in the directory. Each of them was there from the start, or has been reported when this resolves.
   * So it waits for those that are held back.
   *
   * @throws {BusError} If the directory cannot be read.
   */
  async list(): Promise<ListedNames> {
    try {
      const listed = await this.#listings.now(true);
      await this.#held.released();
      return listed;
    } catch (error) {
      throw this.#failure(error);
    }
  }

  /**
   * Waits for the watch events of the events that have been published so far.
   *
   * @returns whether each event in the directory has been reported, or was there from the start. If not, a listing
   * finds the others
   */
  async catchUp(): Promise<boolean> {
    const { time } = this.#directory.modificationTime();
    const age = Date.now() - time;
    if (age < WATCH_MS) await new Promise((resolve) => setTimeout(resolve, WATCH_MS));
    const knowsDropped = this.#knowsDropped();
    // If another machine changes the directory, no watch event comes.
    const isWatched = this.#reportedCount > 0 || time === this.#lastListing?.modified;
    return this.#held.size === 0 && isWatched && (knowsDropped || this.#directory.watcher?.isComplete === true);
  }

  /**
   * Reports an event that this process has published, without waiting for its watch event. So it may come before an
   * event that another process published a moment earlier.
   */
  published(name: string): void {
    if (this.#hasReported(name)) return;
    if (this.#isInDoubt && this.#lastListing !== undefined) this.#hold(name, { isWatched: true });
    else this.#report(name);
  }

  /** Whether the last listing has shown that an event is gone. The follower must have listed or reported it before. */
  isGone(name: string): boolean {
    return this.#lastListing !== undefined && !this.#reported.present.has(name);
  }

  // Reporting events, and holding them back.

  #hasReported(name: string): boolean {
    return !this.#held.has(name) && this.#reported.has(name);
  }

  #report(name: string): void {
    this.#reported.add(name);
    this.#reportedMeanwhile?.push(name);
    this.#held.delete(name);
    this.#reportedCount++;
    this.#listener.arrived(name);
    this.#settle();
  }

  /** Reports the moment up to which all events have been reported, if none is held back. */
  #settle(): void {
    if (this.#unsettled === undefined || this.#held.size > 0) return;
    this.#listener.settled(this.#unsettled);
    this.#unsettled = undefined;
  }

  #hold(
    name: string,
    { isWatched, since = performance.now() }: Pick<HeldEvent, "isWatched"> & Partial<HeldEvent>,
  ): void {
    this.#held.add(name, { isWatched, since });
    this.#held.startTimer(this.#maxHoldMs);
  }

  get #isSmall(): boolean {
    return (this.#lastListing?.entries ?? 0) <= SMALL_DIRECTORY;
  }

  get #maxHoldMs(): number {
    return this.#isSmall ? HOLD_MS : SHORT_HOLD_MS;
  }

  /**
   * Reports all held events, unless the current listing will soon show their order. The events that follow are still
   * held back.
   */
  #heldForLong(): void {
    if (this.#reportedMeanwhile !== undefined && this.#isSmall) return;
    for (const name of this.#held.names()) this.#report(name);
  }

  #failure(error: unknown): BusError {
    return new BusError(`cannot subscribe to ${this.#bus}: ${reasonOf(error, this.#bus)}`, { cause: error });
  }

  #fail(error: unknown): void {
    if (this.#isStopped) return;
    this.stop();
    this.#listener.failed(this.#failure(error));
  }

  // Watch events and recent names.

  #appeared(name: string): void {
    if (parseName(name) === undefined || this.#hasReported(name)) return;
    this.#recentNames.watched(name);
    if (this.#directory.watcher?.isComplete === false) this.#isInDoubt = true;
    if (this.#lastListing === undefined) {
      this.#held.add(name, { isWatched: true, since: performance.now() });
    } else if (this.#isInDoubt) {
      this.#hold(name, { isWatched: true });
    } else {
      // Watch events come in the order of the changes. So the watch events of earlier files that are still held have
      // been dropped.
      for (const earlier of this.#held.namesBefore(name)) this.#report(earlier);
      this.#report(name);
    }
  }

  /** Reports an event by its recent name. Publishers add these names in the order in which they publish. */
  #named(name: string): void {
    if (parseName(name) === undefined || this.#hasReported(name)) return;
    // Events before the first listing are old, unless the listing does not show them.
    if (this.#lastListing === undefined) {
      this.#held.add(name, { isWatched: true, since: performance.now() });
      return;
    }
    // A subscriber must receive earlier events first.
    for (const earlier of this.#held.namesBefore(name)) this.#report(earlier);
    this.#report(name);
  }

  /** Whether the recent names show all events whose watch events may have been dropped. */
  #knowsDropped(): boolean {
    this.#recentNames.read();
    return this.#lastListing !== undefined && this.#reportedMeanwhile === undefined && this.#recentNames.isMatched;
  }

  /**
   * Ends the doubt, and reports the held events up to the last one that had a watch event: no earlier one is missing.
   * Only the listing showed those after it, so they are still held back. The listing may have missed an earlier one,
   * whose watch event is yet to come.
   */
  #caughtUp(): void {
    this.#recentNames.reset();
    if (this.#reportedMeanwhile !== undefined || this.#lastListing === undefined) return;
    this.#isInDoubt = false;
    for (const name of this.#held.namesUpToWatched()) this.#report(name);
    if (this.#held.size === 0) this.#held.stopTimer();
    else this.#listLater();
  }

  // Listings.

  #listLater(): void {
    if (this.#reportedMeanwhile !== undefined) {
      this.#hasChangedMeanwhile = true;
      return;
    }
    const last = this.#lastListing ?? { entries: 0, took: 0, ended: 0 };
    this.#listings.later(last, this.#isInDoubt || this.#reportedCount > last.entries * GROWTH);
  }

  async #listIfChanged(): Promise<void> {
    try {
      if (this.#directory.find() && this.#directory.mayHaveChanged()) await this.#listings.now(false);
    } catch (error) {
      // The clients of a server may have taken all file descriptors for a moment.
      if (isOutOfFiles(error)) this.#listLater();
      else this.#fail(error);
    }
  }

  /** Reads the directory, then reports the new events in order. */
  async #list(isCollecting: boolean): Promise<ListedNames> {
    const last = this.#lastListing;
    const began = performance.now();
    const modified = this.#directory.modificationTime();
    const now = systemClock();
    const since = formatTime(now);
    const settling = formatTime(now - BigInt(SETTLING_MS) * 1_000_000n);
    const reportedMeanwhile: string[] = this.#reportedMeanwhile = [];
    this.#directory.watcher?.listingBegan();
    this.#recentNames.reset();
    this.#reportedCount = 0;

    let scan;
    try {
      scan = await scanEvents(this.#directory.path, {
        known: last === undefined ? new Set() : this.#reported.present,
        expected: last?.entries ?? 0,
        isCollecting,
        isNew: (time) => last !== undefined || time >= settling,
        isCancelled: () => this.#isStopped,
      });
    } finally {
      this.#reportedMeanwhile = undefined;
    }
    const { present, names, isMissing } = scan;
    // The first listing shows old events, except those that are dated since it began.
    const ended = formatTime(systemClock());
    const isOld = (name: string) => last === undefined && (timeOf(name) < since || timeOf(name) > ended);
    const found = scan.found.filter((name) => !isOld(name));
    if (this.#isStopped) return { names, began: since };

    // The listing may or may not show an event that came meanwhile.
    for (const name of reportedMeanwhile) present.add(name);
    const held = this.#held.takeAll();
    const news = new Set(found.filter((name) => !this.#reported.present.has(name)));
    const overtaken: string[] = [];
    for (const name of held.keys()) {
      const isShown = !present.add(name);
      // A new watch may report events that came before it. The first listing shows these, so they are old.
      if (last !== undefined || !isShown) news.add(name);
      else if (!news.has(name)) overtaken.push(name);
    }
    // The queue may still hold watch events from before and after the listing, with dropped ones between them.
    this.#isInDoubt &&= this.#directory.watcher !== undefined;
    this.#directory.watcher?.listingEnded();
    const missed = this.#newTombstones().filter((name) => !present.has(name) && !this.#hasReported(name));
    const arrived = this.#selectArrived(news, held, {
      began,
      written: formatTime(now - BigInt(WRITING_MS) * 1_000_000n),
    });

    // A directory that is gone may come back with all its events, so they are remembered.
    if (isMissing) arrived.forEach((name) => this.#reported.present.add(name));
    else this.#reported.replacePresent(present);
    const end = performance.now();
    this.#lastListing = { entries: present.size, took: end - began, ended: end, modified: modified.time };
    if (last === undefined) this.#listener.wereThere?.(scan.found.filter(isOld), settling);
    this.#directory.listed(modified);
    for (const name of arrived) {
      this.#reported.remember(name);
      this.#listener.arrived(name);
    }
    for (const name of overtaken) this.#listener.overtaken?.(name);
    for (const name of missed) {
      this.#reported.remember(name);
      this.#listener.missed(name);
    }
    this.#unsettled = since;
    this.#settle();
    if (this.#hasChangedMeanwhile) {
      this.#hasChangedMeanwhile = false;
      this.#listLater();
    }
    return { names, began: since };
  }

  #newTombstones(): readonly string[] {
    try {
      return this.#tombstones.news();
    } catch {
      // A subscription that resumes needs the tombstones, too, and reports why they cannot be read.
      return [];
    }
  }

  /**
   * Selects the new events that can be reported now, in order, and holds the others back. A listing may show an event
   * that came while it ran, and miss an earlier one. So an event dated shortly before the listing or during it waits
   * for its watch event. While watch events may be missing, it waits for the next listing.
   *
   * @param news the new events
   * @param held those of them that were held back before
   * @param times when the listing began, on the clock of `performance.now()`, and the date before which all events had
   * been written
   */
  #selectArrived(
    news: ReadonlySet<string>,
    held: ReadonlyMap<string, HeldEvent>,
    { began, written }: { readonly began: number; readonly written: string },
  ): readonly string[] {
    const arrived: string[] = [];
    for (const name of sortNames([...news])) {
      const { isWatched, since } = held.get(name) ?? { isWatched: false, since: began };
      const isInOrder = this.#directory.watcher === undefined || (isWatched && !this.#isInDoubt) ||
        began - since > this.#maxHoldMs;
      if (isInOrder || timeOf(name) < written) arrived.push(name);
      else this.#hold(name, { isWatched, since });
    }
    return arrived;
  }
}
