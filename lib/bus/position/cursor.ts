/**
 * A cursor: which events a subscriber has handled, so that its next run resumes where this one stopped.
 *
 * An event may arrive after one with a later id: its publisher was slow, or the file was copied in with an old name. So
 * a cursor has two groups of handled events: all events up to an id, and single events handled since. The bus reports
 * moments. Once a subscriber has handled what came before such a report, it has handled every event that had arrived
 * before the moment. The events that were recorded before it then move from the second group to the first. Of the first
 * group the cursor holds that moment and a digest of the ids ({@linkcode Settled}), so that the next run finds the
 * events that arrived since, with any name. For a bus that reports no such moment, the cursor holds the ids of the last
 * seconds, the window. Such a bus has one order, so the next run resumes after the newest event if all have been
 * handled. A gap is reported once, so the cursor also holds the last removed event that has been reported.
 *
 * @module
 */
import type { EventKey } from "../event/event.ts";
import { IdDigest } from "./id_digest.ts";
import { CLOCK_TOLERANCE_MS, isAfter, type Position, type Settled, SETTLING_MS } from "./position.ts";
import { formatTime, millisecondsOf, startOfMillisecond, systemClock, timeAt } from "../event/time.ts";

/** Remembers which events have been handled. */
export interface Cursor extends Disposable {
  /** The position where a subscription resumes; `undefined` if the cursor is new. */
  readonly position: Position | undefined;

  /**
   * Takes over the position where a subscription begins, if the cursor is new. Otherwise takes over only the
   * {@linkcode Settled} in it.
   *
   * @param position the position where the subscription begins
   * @throws {BusError} If the cursor cannot be written.
   */
  begin(position: Position): void | Promise<void>;

  /**
   * Records that the bus has returned an event. The cursor stores that only with the next handled event.
   *
   * @param event its id and time
   */
  returned(event: EventKey): void;

  /**
   * Records that an event has been handled.
   *
   * @param event its id and time
   * @param progress the other events that have been handled
   * @throws {BusError} If the cursor cannot be written.
   */
  record(event: EventKey, progress?: Progress): void | Promise<void>;

  /**
   * Records that the subscriber knows of a gap.
   *
   * @param until the last removed event
   * @throws {BusError} If the cursor cannot be written.
   */
  recordGap(until: EventKey): void | Promise<void>;
}

/** The progress of a subscriber. */
export interface Progress {
  /** A moment: every event that had arrived before it has been handled. ISO 8601, UTC. */
  readonly settled?: string;
  /** {@linkcode Subscription.listed} after an event, if all events up to that one have been handled. */
  readonly listed?: string;
  /** Whether all events before this one have been handled, and the bus delivered them in order of arrival. */
  readonly isNext?: boolean;
  /** Number of unhandled events. */
  readonly unhandledCount?: number;
  /** Returns the time of the oldest event that was returned since the first unhandled one, if there is any. */
  readonly unhandledSince?: () => string | undefined;
}

/**
 * A cursor forgets the record of an event only if that record is at least this much older than the settled moment, in
 * milliseconds. The clocks of file systems differ, and Deno returns the time of a file's arrival in whole seconds.
 * Without a digest, the margin is {@linkcode SETTLING_MS}, since a bus may repeat events that are dated shortly before
 * the settled moment.
 */
const RECORDING_MARGIN_MS = CLOCK_TOLERANCE_MS + 1000;

/**
 * Maximum number of events from a listing that a cursor remembers one by one. Of a longer listing, it forgets the
 * oldest ones early. Such an event can come again only if it arrived shortly before the listing, and another event with
 * a date in the same hour arrives late.
 */
const MAX_LISTED = 1000;

/**
 * A record that a cursor stores, as one JSON object. The first record has `after`. Others have `seen` or `gone`. Each
 * `settled` replaces the `settled` before it. `recorded` is when the event in `seen` was recorded, in milliseconds
 * since 1970. An appended record lacks it, and the time of the store's last change replaces it. `at` is when the gap up
 * to `gone` was reported, if it was. `next` is set if the next run can resume right after the handled events. `listed`
 * is set if the subscriber has handled the event and all before it in a listing. Where the bus makes no digest, `count`
 * is the number of unhandled events, and none of them is dated before `left`. Older versions wrote no `count`. `late`
 * adds events to {@linkcode Position.late}.
 */
export interface CursorRecord {
  readonly after?: string | null;
  readonly settled?: Settled;
  readonly seen?: string;
  readonly next?: true;
  readonly listed?: true;
  readonly left?: string;
  readonly count?: number;
  readonly late?: readonly string[];
  readonly recorded?: number;
  readonly gone?: string;
  readonly at?: string;
  readonly time: string;
}

/** The events that a cursor has recorded, independent of where it is stored. */
export class CursorState {
  readonly #windowMs: number;
  /** All events up to this one have been handled; `undefined` stands for the start. */
  #after: EventKey | undefined;
  /** The moment and the digest that go with it, where the bus reports them. */
  #settled: string | undefined;
  #digest: IdDigest | undefined;
  /** The last event up to which all have been handled, in order of arrival. A bus without digests resumes after it. */
  #last: string | undefined;
  /** The events handled since: their times, and when they were recorded, in milliseconds since 1970. */
  readonly #seen = new Map<string, { readonly time: string; readonly recorded: number; readonly isListed: boolean }>();
  /** The events in {@linkcode Position.late}. */
  readonly #late = new Set<string>();
  /** Those of them that no record names yet. */
  #newLate: string[] = [];
  /** Gaps up to this event have been reported, the last one at this time. */
  #gone: EventKey | undefined;
  #goneAt: string | undefined;
  /** Time and id of the newest event. */
  #newest = "";
  #newestId = "";
  /** The time of the oldest event that earlier runs have left unhandled. */
  #leftSince: string | undefined;
  /**
   * Number of such events. The bus returns them first. So once this run has handled as many events, it knows all of
   * them.
   */
  #left = 0;
  /** If that number is unknown, it is infinite until this run has handled an event after this time. */
  #leftUntil = "";
  /** Number of unhandled events of this run. */
  #unhandledCount = 0;
  /** The moment that {@linkcode canForgetMost} last looked at, and the number of events at which it looks again. */
  #looked: string | undefined;
  #lookAgainAt = 0;
  /** Whether the last recorded event came from a listing, and no later event had been recorded before it. */
  #isInOrder = false;
  #unhandledSince: () => string | undefined = () => undefined;

  /** @param windowMs how far back events are remembered one by one, where the bus reports no moments */
  constructor(windowMs: number) {
    this.#windowMs = windowMs;
  }

  /** The position where a subscription resumes. */
  get position(): Position {
    const oldest = this.#digest === undefined ? this.#oldestUnhandled : undefined;
    // In order of arrival, an event after the last one may have any date. No time is before an empty one.
    const unhandled = oldest !== undefined && this.#settled !== undefined && this.#last !== undefined ? "" : oldest;
    return {
      after: this.#after,
      seen: Array.from(this.#seen, ([id, { time }]) => ({ id, time })),
      ...unhandled === undefined ? {} : { unhandled },
      ...this.#lateRecord(),
      ...this.#gone === undefined ? {} : { gone: this.#gone },
      ...this.#goneAt === undefined ? {} : { goneAt: this.#goneAt },
      ...this.#settled === undefined ? {} : { settled: this.#settledRecord() },
    };
  }

  /** Number of events that the cursor remembers by their ids. */
  get size(): number {
    return this.#seen.size;
  }

  /**
   * Whether {@linkcode compact} can forget more than half of the events. It seldom looks at them, since that takes
   * long.
   */
  canForgetMost(): boolean {
    if (this.#settled === undefined) return false;
    if (this.#settled === this.#looked && this.#seen.size < this.#lookAgainAt) return false;
    this.#looked = this.#settled;
    this.#lookAgainAt = 2 * this.#seen.size;
    let count = 0;
    for (const _ of this.#settledEvents(this.#settled)) count++;
    return count > this.#seen.size / 2;
  }

  /** Takes over a position where a subscription begins. */
  begin({ after, seen, gone, goneAt, settled }: Position): void {
    this.#after = after;
    this.#gone = gone;
    this.#goneAt = goneAt;
    for (const { id, time } of seen) this.#note(id, time);
    this.#settle(settled);
  }

  /**
   * Takes over the {@linkcode Settled} that the bus reports when a subscription resumes.
   *
   * @returns whether its digest is new
   */
  resume({ settled }: Position): boolean {
    if (settled === undefined || settled.digest === this.#digest?.toString()) return false;
    this.#settle(settled);
    return true;
  }

  /** Records a returned event. */
  returned(event: EventKey): void {
    if (this.#settled !== undefined || this.#after === undefined || isAfter(event, this.#after)) return;
    this.#late.add(event.id);
    this.#newLate.push(event.id);
  }

  /** Records a handled event. Returns the record to store. */
  record({ id, time }: EventKey, progress: Progress): CursorRecord {
    const { settled, listed, isNext = false, unhandledSince = () => undefined } = progress;
    // A listing is in order, so all events up to this one have been handled. A digest needs more: exactly these events.
    // That is so if no later event had been handled before.
    const isListed = listed !== undefined &&
      (this.#digest === undefined || time > this.#newest || (this.#isInOrder && time === this.#newest));
    this.#isInOrder = isListed;
    this.#note(id, time, Date.now(), isListed);
    this.#unhandledSince = unhandledSince;
    const before = this.#countLeft;
    this.#unhandledCount = progress.unhandledCount ?? 0;
    if (this.#left === Infinity && time > this.#leftUntil) this.#left = 0;
    if (this.#left > 0) this.#left--;
    if (this.#left === 0) this.#leftSince = undefined;
    if (this.#digest !== undefined) {
      if (isListed) {
        // The bus has yet to report the gaps that lie further on.
        this.#goneAt ??= this.#settled;
        this.#settled = listed;
      }
      // This may be an earlier moment than the last one, if the clock has been set back.
      this.#settled = settled ?? this.#settled;
      return { seen: id, time };
    }
    const moment = this.#newMoment(progress);
    if (moment !== undefined) this.#settled = moment;
    // The moment of a listing holds only for the events up to the position.
    if (listed !== undefined) this.#last = undefined;
    if (isNext && settled !== undefined) this.#last = id;
    if (isListed) this.#passed({ id, time });
    const count = this.#countLeft;
    const rest = {
      ...isListed ? { listed: true } as const : {},
      ...count === 0 && before > 0 ? { count } : this.#leftRecord(),
    };
    // Without a digest, only the moment shows which events have arrived since. So store it now: this process may exit
    // before it stores the whole cursor.
    if (moment !== undefined) return { seen: id, time, ...rest, settled: this.#settledRecord() };
    const late = this.#newLate;
    this.#newLate = [];
    const isAll = this.#settled === undefined && isNext && count === 0 && this.#moveToNewest();
    const next = isAll || (isNext && settled !== undefined) ? { next: true } as const : {};
    return { seen: id, time, ...next, ...rest, ...late.length === 0 ? {} : { late } };
  }

  /** Returns the moment up to which all arrived events have been handled, if the cursor has yet to record it. */
  #newMoment({ settled, listed }: Progress): string | undefined {
    if (settled !== undefined) return settled > (this.#settled ?? "") ? settled : undefined;
    return this.#last === undefined && listed === this.#settled ? undefined : listed;
  }

  /** Records a gap. Returns the record to store, if there is one. */
  recordGap(until: EventKey): CursorRecord | undefined {
    // If the last removed event is dated in the future, the events that come until then are not part of the gap.
    if (millisecondsOf(until.time) > Date.now()) return undefined;
    // Prune may have kept an event for longer than later ones.
    if (this.#gone === undefined || isAfter(until, this.#gone)) this.#gone = until;
    this.#goneAt = formatTime(systemClock());
    return { gone: this.#gone.id, time: this.#gone.time, at: this.#goneAt };
  }

  /**
   * Takes over a stored record.
   *
   * @param record as {@linkcode compact} or {@linkcode record} returned it
   * @param changed when the store was last changed, in milliseconds since 1970
   */
  restore(record: CursorRecord, changed?: number): void {
    for (const id of record.late ?? []) this.#late.add(id);
    if (record.seen !== undefined) {
      this.#note(record.seen, record.time, record.recorded ?? changed, record.listed);
      if (record.next && this.#settled !== undefined) this.#last = record.seen;
      else if (record.next) this.#moveToNewest();
    } else if (record.gone !== undefined) {
      this.#gone = { id: record.gone, time: record.time };
      this.#goneAt = record.at;
    } else if (record.after) this.#after = { id: record.after, time: record.time };
    if (record.settled !== undefined) this.#settle(record.settled);
    if (record.seen !== undefined && record.listed) this.#passed({ id: record.seen, time: record.time });
    if (record.count !== undefined) {
      this.#left = record.count;
      this.#leftSince = record.left;
    } else if (record.left !== undefined) {
      this.#left = Infinity;
      this.#leftSince = earliest(this.#leftSince, record.left);
      // This event may have come after the unhandled one, and have an earlier date.
      if (record.seen !== undefined) this.#leftSince = earliest(this.#leftSince, record.time);
    }
    // An event from a clock that is ahead may be the newest for years.
    if (this.#left === Infinity) this.#leftUntil = earliest(this.#newest, formatTime(systemClock())) ?? "";
  }

  /** Forgets the events that need no separate record any more. Returns the records that are still needed. */
  compact(): CursorRecord[] {
    this.#forget();
    this.#lookAgainAt = 2 * this.#seen.size;
    return [
      {
        after: this.#after?.id ?? null,
        time: this.#after?.time ?? "",
        ...this.#leftRecord(),
        ...this.#lateRecord(),
        ...this.#settled === undefined ? {} : { settled: this.#settledRecord() },
      },
      ...this.#gone === undefined ? [] : [{ gone: this.#gone.id, time: this.#gone.time, at: this.#goneAt }],
      ...Array.from(this.#seen, ([seen, { time, recorded }]) => {
        return { seen, time, ...this.#settled === undefined ? {} : { recorded } };
      }),
    ];
  }

  #settle(settled: Settled | undefined): void {
    this.#settled = settled?.time;
    this.#digest = settled?.digest === undefined ? undefined : IdDigest.parse(settled.digest);
    this.#last = settled?.last;
  }

  #settledRecord(): Settled {
    const time = this.#settled ?? "";
    if (this.#digest !== undefined) {
      // If the clock has been set back since, the moment does not show which events have arrived since. The digest
      // does, so the next run finds them, and possibly some others of the same time.
      const isAhead = millisecondsOf(time) > Date.now() + CLOCK_TOLERANCE_MS;
      return { time: isAhead ? timeAt(0) : time, digest: this.#digest.toString() };
    }
    return this.#last === undefined ? { time } : { time, last: this.#last };
  }

  #leftRecord(): Pick<CursorRecord, "left" | "count"> {
    const left = this.#digest === undefined ? this.#oldestUnhandled : undefined;
    if (left === undefined) return {};
    // An event may have been returned since the last count.
    return this.#left === Infinity ? { left } : { left, count: Math.max(1, this.#countLeft) };
  }

  #lateRecord(): Pick<Position, "late"> {
    return this.#late.size === 0 ? {} : { late: [...this.#late] };
  }

  #note(id: string, time: string, recorded = Date.now(), isListed = false): void {
    this.#late.delete(id);
    this.#seen.set(id, { time, recorded, isListed });
    if (time < this.#newest) return;
    this.#newest = time;
    this.#newestId = id;
  }

  /**
   * Records that all events of a listing up to this one have been handled. A bus that makes no digests is given only
   * the position, so it must not lie before them. The bus could not tell those that are removed from missed ones.
   */
  #passed(event: EventKey): void {
    const isSettled = event.time < startOfMillisecond(millisecondsOf(this.#settled ?? "") - SETTLING_MS);
    if (isSettled && (this.#after === undefined || isAfter(event, this.#after))) this.#after = event;
  }

  /** Forgets handled events one by one. The last of them is the new `after` of the position. */
  #forget(): void {
    if (this.#settled === undefined) return this.#forgetOutsideWindow();
    for (const event of this.#settledEvents(this.#settled)) this.#leaveBehind(event);
  }

  /**
   * The events that need no record of their own, since every event that had arrived before a moment has been handled.
   */
  *#settledEvents(moment: string): Generator<EventKey> {
    const latest = millisecondsOf(moment) - (this.#digest === undefined ? SETTLING_MS : RECORDING_MARGIN_MS);
    const edge = this.#bounded(startOfMillisecond(latest));
    let excess = this.#seen.size - MAX_LISTED;
    for (const [id, { time, recorded, isListed }] of this.#seen) {
      if (time < edge && (recorded < latest || (isListed && excess-- > 0))) yield { id, time };
    }
  }

  #forgetOutsideWindow(): void {
    // An event from a clock that is ahead does not move the window.
    const newest = Math.min(millisecondsOf(this.#newest), Date.now());
    if (Number.isNaN(newest)) return;
    const edge = this.#bounded(startOfMillisecond(newest - this.#windowMs));
    for (const [id, { time }] of this.#seen) {
      if (time < edge) this.#leaveBehind({ id, time });
    }
  }

  /** An event that has not been handled must stay after the position. */
  #bounded(edge: string): string {
    return earliest(edge, this.#oldestUnhandled) ?? edge;
  }

  get #countLeft(): number {
    return Math.max(this.#left, this.#unhandledCount);
  }

  /** The time of the oldest event that was returned and has not been handled, in this run or an earlier one. */
  get #oldestUnhandled(): string | undefined {
    return earliest(this.#unhandledSince(), this.#leftSince);
  }

  /**
   * Moves the position to the newest event, since all events have been handled. A bus that reports no moments delivers
   * its events in the order of their arrival.
   *
   * @returns whether it did. An event from a clock that is ahead may come before many others
   */
  #moveToNewest(): boolean {
    const newest = { id: this.#newestId, time: this.#newest };
    if (millisecondsOf(newest.time) > Date.now()) return false;
    if (this.#after !== undefined && !isAfter(newest, this.#after)) return false;
    this.#after = newest;
    return true;
  }

  #leaveBehind(event: EventKey): void {
    this.#seen.delete(event.id);
    this.#digest?.add(event);
    if (this.#after === undefined || isAfter(event, this.#after)) this.#after = event;
  }
}

/** Returns the earlier of two times, if there are any. */
function earliest(one: string | undefined, other: string | undefined): string | undefined {
  return one === undefined || (other !== undefined && other < one) ? other : one;
}
