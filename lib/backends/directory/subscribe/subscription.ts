/**
 * A subscription to a directory. It first replays a list of stored events, then follows the log of arrivals.
 *
 * An event is read from its file when the subscriber asks for it. If the file has been removed by then, a gap is
 * reported in its place.
 *
 * @module
 */
import { GapError } from "../../../bus/errors.ts";
import type { BusEvent } from "../../../bus/event/event.ts";
import { formatTime, systemClock, type Timer } from "../../../bus/event/time.ts";
import type { Position } from "../../../bus/position/position.ts";
import { PulledSubscription, type ReaderOptions } from "../../../bus/subscription/subscription.ts";
import { compileFilters } from "../../../filter/filter.ts";
import { isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { isOutOfFiles } from "../../../internal/errors.ts";
import { type ArrivalLog, type LogReader, UnreadArrivals } from "../arrivals/log.ts";
import type { EventFiles } from "../event_files.ts";
import { isAmong, keyOf, lastOf, type NameRange, rangeOf } from "../names/lists.ts";
import { isDatedBefore, isNameAfter, topicOfName } from "../names/name.ts";
import type { Gap } from "./gaps.ts";
import { LatestNames } from "./latest_names.ts";

/** Time until an event is read again if this process had too many open files, in milliseconds. */
const RETRY_MS = 100;

/** Options of a {@linkcode DirectorySubscription}. */
export interface DirectorySubscriptionOptions {
  /** The directory, for error messages. */
  readonly bus: string;
  /** Reads an event. */
  readonly read: EventFiles["read"];
  /** Whether an event is known to be gone, without a look at its file. */
  readonly isGone?: (name: string) => boolean;
  /** The events that arrive, if they match a filter of any subscription. */
  readonly log: ArrivalLog;
  /** The filters, which have been checked. */
  readonly filters: readonly string[];
  /** Where the subscription resumes, if it does. */
  readonly start: Position | undefined;
  /** Options of all subscriptions. */
  readonly options: ReaderOptions;
  /** Resolves when each event that is in the directory by now has been reported. */
  readonly catchUp: () => Promise<void>;
  /** Is called once when the subscription ends. */
  readonly release: () => void;
}

/** The stored events of a subscription, and its position after them. */
export interface StoredEvents {
  /** The late events to read before all others, in order. */
  readonly late: readonly string[];
  /** The events to read after them and before those of the log, in order. No event before any of them is missing. */
  readonly rest: readonly string[];
  /** If `rest` is in order of arrival: the subscriber has received all events that arrived before this moment. */
  readonly arrivedSince?: string;
  /**
   * The position in the log from which the subscription continues. `@default {the first event that it has yet to read}`
   */
  readonly log?: number;
  /** The events that the subscription would have received, but that have been removed. `@default {[]}` */
  readonly gaps?: readonly Gap[];
  /** Where the subscription begins, if known. */
  readonly position?: Position;
  /** Each event that arrived before this moment is stored or in the log. */
  readonly settled: string | undefined;
  /** Whether the directory was listed for this. `@default {true}` */
  readonly isListed?: boolean;
  /** Whether {@linkcode DirectorySubscription.complete} adds more stored events. `@default {false}` */
  readonly isPartial?: boolean;
}

/** A moment, and the position in the log of the first event that may have arrived after it. */
interface SettledMark {
  readonly moment: string;
  readonly position: number;
}

/** The stored events, in order. */
interface Replay {
  readonly names: readonly string[];
  /** Number of events that have been read. */
  read: number;
  /** Number of late events. */
  readonly late: number;
  /** The moment that {@linkcode DirectorySubscription.listed} returns while the other events are read. */
  readonly listed: string | undefined;
  /** The gaps, in order. */
  readonly gaps: readonly Gap[];
  /** Number of gaps that have been passed. */
  passed: number;
}

const NO_REPLAY: Replay = { names: [], read: 0, late: 0, listed: undefined, gaps: [], passed: 0 };

/** Reads the events of a directory in order of arrival. */
export class DirectorySubscription extends PulledSubscription implements LogReader {
  /** The filters. */
  readonly filters: readonly string[];
  readonly #bus: string;
  readonly #read: EventFiles["read"];
  readonly #isGone: DirectorySubscriptionOptions["isGone"];
  readonly #log: ArrivalLog;
  #matches: (topic: string) => boolean;
  /**
   * Events that this subscription does not return, since the subscriber knows them. The watch may report them only now.
   */
  #done: Set<string>;
  /** The time from which on the subscriber wants no events. */
  readonly #end: string | undefined;
  readonly #catchUp: () => Promise<void>;
  /**
   * Whether each event before the end of the subscription has been found; `"soon"` while it looks for the last ones. If
   * the end had passed when the subscription began, it need not look.
   */
  #isWhole: boolean | "soon";
  readonly #release: () => void;
  /** The stored events; `undefined` until they are known. */
  #replay: Replay | undefined;
  /** The first and the last event that are gone, until the gap has been reported. */
  #missed: NameRange | undefined;
  /** The event after the gap, until the subscriber receives it. */
  #held: BusEvent | undefined;
  /** The last event that the subscriber has received. */
  #last: string | undefined;
  /**
   * Whether a missing event is a gap. A subscriber that asked for all stored events begins with the first that exists.
   */
  #isOwed: boolean;
  /** When the subscription began, if the directory was listed neither then nor since: ISO 8601, UTC. */
  #unlistedSince: string | undefined;
  /**
   * If the subscription began with the last event of each topic: set while some of these events may be missing.
   *
   * - `began`: when it began.
   * - `names`: the events that it began with, in order. The follower may find some of them only now, and report them as
   *   arrivals.
   * - `received`: the last event of each topic that the subscriber has received. An older event that is found later
   *   must not look like the last one of its topic.
   */
  #latest: { readonly began: string; readonly names: readonly string[]; readonly received: LatestNames } | undefined;
  /** Whether stored events are still to be added. */
  #isPartial = false;
  /** The live events. */
  readonly #unread: UnreadArrivals;
  /** The last moment that the subscription has passed. */
  #settled: string | undefined;
  /** The next moments. There are two at most, since a new one replaces the second. */
  #settledAhead: SettledMark[] = [];
  /** Whether the next event is looked for later: other work has its turn, or this process has too many open files. */
  #isWaiting = false;
  #retry: Timer | undefined;

  /** @param options the events and where to begin */
  constructor(options: DirectorySubscriptionOptions) {
    super(options.options);
    const { after, seen } = options.start ?? { after: undefined, seen: [] };
    this.#bus = options.bus;
    this.#read = options.read;
    this.#isGone = options.isGone;
    this.#log = options.log;
    this.filters = options.filters;
    this.#matches = compileFilters(options.filters);
    this.#done = new Set([...after === undefined ? [] : [after], ...seen].map(({ id }) => id));
    this.#last = lastOf(this.#done);
    this.#isOwed = options.start !== undefined;
    this.#isWhole = this.isPast;
    const { until } = options.options;
    this.#end = typeof until === "object" ? until.before : undefined;
    this.#catchUp = options.catchUp;
    this.#release = options.release;
    this.#unread = new UnreadArrivals(options.log);
  }

  get position(): number {
    return this.#unread.position;
  }

  /** The live events that it has yet to read. It may not want some of them. */
  get unread(): readonly string[] {
    return this.#unread.names;
  }

  /**
   * Whether an event matches one of the filters.
   *
   * @throws {Error} If the subscription has ended. So the long selection of its events ends, too.
   */
  matches(name: string): boolean {
    return this.#matches(topicOfName(name));
  }

  /** Whether an event matches, and the subscriber has not received it. */
  wants(name: string): boolean {
    return this.matches(name) && !this.#done.has(name) && !this.#isOutdated(name);
  }

  #isOutdated(name: string): boolean {
    if (this.#latest === undefined) return false;
    const { began, names, received } = this.#latest;
    return isAmong(names, name) || (isDatedBefore(name, began) && received.reaches(name));
  }

  /** Starts to deliver events. */
  begin(stored: StoredEvents): void {
    const { late, rest, arrivedSince, log, gaps = [] } = stored;
    const { position, settled, isListed = true, isPartial = false } = stored;
    const names = late.length === 0 ? rest : [...late, ...rest];
    const listed = arrivedSince === undefined ? settled : undefined;
    this.#replay = { names, read: 0, late: late.length, listed, gaps, passed: 0 };
    this.#settled = arrivedSince;
    if (log !== undefined) this.#unread.skipTo(log);
    this.#isPartial = isPartial;
    if (isPartial) this.#latest = { began: formatTime(systemClock()), names: rest, received: new LatestNames() };
    if (settled !== undefined) this.settledBefore(settled);
    this.#unlistedSince = isListed && !isPartial ? undefined : formatTime(systemClock());
    this.begun(position);
  }

  /**
   * Adds stored events that were not known when the subscription began. They come before the live events that it has
   * yet to read.
   */
  complete(names: readonly string[]): void {
    const replay = this.#replay;
    this.#isPartial = false;
    if (replay === undefined) return;
    this.#replay = { ...replay, names: [...replay.names.slice(replay.read), ...names], read: 0 };
    this.wake();
  }

  /**
   * Records that a matching event was pruned before the directory's follower found it. The log has its name, since the
   * gap belongs among the events that arrived before and after it. `turn` resolves when the subscription may report the
   * gap.
   */
  missed(position: number, name: string, turn?: Promise<void>): void {
    // It may have arrived before the subscription began, if no listing has shown what was there by then.
    if (this.#unlistedSince !== undefined && isDatedBefore(name, this.#unlistedSince)) this.#done.add(name);
    this.#unread.add(position);
    // One gap reports all that a listing has found missing.
    this.wakeIn(turn ?? Promise.resolve());
  }

  /** Records that a matching event is in the log. `turn` resolves when the subscription may return it. */
  arrived(position: number, turn?: Promise<void>): void {
    this.#unread.add(position);
    this.wakeIn(turn);
  }

  /** Records that each event that arrived before a moment is stored or in the log by now. */
  settledBefore(moment: string): void {
    if (this.#replay === undefined || this.#isPartial) return;
    this.#unlistedSince = undefined;
    this.#settledAhead.splice(1, 1, { moment, position: this.#log.end });
  }

  override get settled(): string | undefined {
    const replay = this.#replay;
    if (replay === undefined || replay.read < replay.names.length || this.#held !== undefined) return this.#settled;
    // The subscriber has yet to learn of a gap.
    if (this.#missed !== undefined || replay.gaps[replay.passed]?.at === replay.read) return this.#settled;
    for (let next; (next = this.#settledAhead[0]) !== undefined && this.position >= next.position;) {
      this.#settled = next.moment;
      this.#settledAhead.shift();
    }
    return this.#settled;
  }

  override get listed(): string | undefined {
    const replay = this.#replay;
    return replay !== undefined && replay.read - (this.#held === undefined ? 0 : 1) > replay.late
      ? replay.listed
      : undefined;
  }

  protected take(): BusEvent | undefined {
    const event = this.#held ?? this.#next();
    // If the next event cannot be read yet, a later call reports the gap before it.
    if (event === undefined && this.#isWaiting) return undefined;
    const missed = this.#missed;
    if (missed !== undefined) {
      this.#missed = undefined;
      this.#held = event;
      // Late events lie before those that the subscriber has received. Then the beginning of the gap is not known.
      const after = this.#last !== undefined && isNameAfter(missed.first, this.#last) ? this.#last : undefined;
      throw new GapError(this.#bus, { after, until: keyOf(missed.last) });
    }
    this.#held = undefined;
    if (event !== undefined) {
      this.#last = event.id;
      this.#latest?.received.add(event.id);
    }
    return event;
  }

  /** Returns the next event that exists, and records those before it that are gone. */
  #next(): BusEvent | undefined {
    const replay = this.#replay;
    if (replay === undefined || this.#isWaiting) return undefined;
    while (replay.read < replay.names.length) {
      this.#missGaps(replay);
      const event = this.#look(replay.names[replay.read++]);
      if (event === "later") {
        replay.read--;
        return undefined;
      }
      if (event !== undefined) return event;
      if (this.#isTurnOver()) return undefined;
    }
    this.#missGaps(replay);
    this.#replay = NO_REPLAY;
    // From here on, the subscriber must receive each event.
    this.#isOwed = true;
    if (this.isStoredOnly) return undefined;
    for (let name; (name = this.#unread.first) !== undefined;) {
      let event;
      try {
        event = this.wants(name) ? this.#look(name) : undefined;
      } finally {
        // An event that cannot be read is reported once.
        if (event !== "later") this.#unread.shift();
      }
      if (event === "later") return undefined;
      if (event !== undefined) return event;
      if (this.#isTurnOver()) return undefined;
    }
    // The events that follow are new.
    if (!this.#isPartial) this.#latest = undefined;
    if (this.isPast && this.#isWhole === false) this.#findRest();
    return undefined;
  }

  /**
   * Finds the last events when the end has come. They may have been published a moment ago, or their watch events
   * dropped.
   */
  async #findRest(): Promise<void> {
    this.#isWhole = "soon";
    try {
      // Events must not arrive while another one is taken.
      await undefined;
      await this.#catchUp();
      this.#isWhole = true;
      this.wake();
    } catch (error) {
      this.fail(error);
    }
  }

  protected override get isDrained(): boolean {
    return this.#isWhole === true && !this.#isPartial && !this.#isWaiting;
  }

  override get caughtUp(): boolean | undefined {
    return !this.#isWaiting && super.caughtUp;
  }

  /**
   * Whether the turn is over after an event that the subscriber does not receive. There may be a million of them in a
   * row.
   */
  #isTurnOver(): boolean {
    if (isTurnOver()) this.#wait(yieldToEventLoop());
    return this.#isWaiting;
  }

  /** Looks for the next event when a promise resolves. */
  async #wait(promise: Promise<void>): Promise<void> {
    this.#isWaiting = true;
    await promise;
    this.#isWaiting = false;
    this.wake();
  }

  /**
   * Reads an event. Returns `"later"` if this process has too many open files. The clients of a server could cause
   * that.
   */
  #look(name: string): BusEvent | "later" | undefined {
    // Thousands of events may have arrived after the end while the subscriber read none. To read them all takes
    // seconds.
    if (this.#end !== undefined && !isDatedBefore(name, this.#end)) return undefined;
    let event;
    try {
      // A read that fails is slow. In a long gap, prune could stay ahead of the subscriber for ever.
      event = this.#missed !== undefined && this.#isGone?.(name) ? "gone" as const : this.#read(name);
    } catch (error) {
      if (!isOutOfFiles(error)) throw error;
      this.#wait(new Promise((resolve) => this.#retry = setTimeout(resolve, RETRY_MS)));
      return "later";
    }
    if (event === "gone") this.#misses({ first: name, last: name });
    if (typeof event === "string") return undefined;
    this.#isOwed = true;
    return event;
  }

  #misses(range: NameRange): void {
    if (this.#isOwed) this.#addMissed(range);
  }

  /** Reports the gaps that lie before the next stored event. */
  #missGaps(replay: Replay): void {
    for (let gap; (gap = replay.gaps[replay.passed])?.at === replay.read; replay.passed++) this.#misses(gap.missed);
  }

  #addMissed({ first, last }: NameRange): void {
    const { first: earlier = first, last: later = last } = this.#missed ?? {};
    this.#missed = rangeOf([earlier, later, first, last]);
  }

  /** Ends the subscription with an error at once. Otherwise `next()` would first return stored events, with a gap. */
  override fail(error: unknown): void {
    this.release();
    super.fail(error);
  }

  protected release(): void {
    this.#replay = undefined;
    this.#held = undefined;
    this.#matches = () => {
      throw new Error("the subscription has ended");
    };
    clearTimeout(this.#retry);
    this.#release();
  }
}
