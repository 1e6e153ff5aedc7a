/**
 * The resume point of a client: the event after which it asks its hub to resume.
 *
 * A slow publisher's event can arrive after one with a later id. So a hub on a directory reports moments: it has sent
 * every event that had arrived before such a moment. The client resumes with the last such moment and the last event,
 * and skips the events that it has received. A hub that still runs sends none of them again. One that was restarted
 * may repeat the events that arrived since that moment, and those dated in the seconds before it.
 *
 * Other buses report no moments, and deliver all events in the order of their arrival. There the client resumes after
 * the last event. So a gap is news: the client has received each event up to the last one. If the client has added
 * filters later, a connection may deliver their events in another order. Then, and while the hub has yet to answer a
 * request, the client resumes one window before the newest event.
 *
 * A cursor (`CursorState`) keeps every handled event until the bus reports it settled, and events may be handled in any
 * order. A resume point has a bounded size, so an old event may come again. It also relies on the order in which one
 * connection delivered the events.
 *
 * @module
 */
import type { EventKey } from "../event/event.ts";
import { isAfter, isKnownGap, type Position, type Settled, SETTLING_MS } from "./position.ts";
import { millisecondsOf, startOfMillisecond } from "../event/time.ts";

/** Length of the window, in milliseconds. */
const WINDOW_MS = 5000;

/**
 * Maximum events in the window, and maximum bytes of their envelopes: the hub sends them again at each reconnect. If
 * more were received, the window is shorter.
 */
const MAX_EVENTS = 2000;
const MAX_BYTES = 4 * 1024 * 1024;

/**
 * Number of remembered events where the bus reports moments; for a while there may be twice as many, some 5 MB. If more
 * were received since the last moment and the hub is restarted, the client may receive the forgotten ones twice. None
 * is lost.
 */
const MAX_SETTLING_EVENTS = 20_000;

/**
 * The position after a received event, as members of a `__subscribe`. `null` is the position before the first event.
 */
export interface ResumeFrom {
  readonly after: string | null;
  readonly settled?: string;
  readonly listed?: string;
}

/** Number of gaps that are remembered. A hub may report one again after a reconnect. */
const MAX_GAPS = 1000;

/** A start position, as members of a `__subscribe`. */
export type ReplayFrom =
  | ResumeFrom
  | { readonly replay: "all" | "latest" | number }
  | { readonly since: string };

/** An event that has been received. */
interface Seen extends EventKey {
  readonly bytes: number;
  /** When it was received, in milliseconds since 1970. */
  readonly received: number;
}

/** The events that a client has received, and where it resumes. */
export class ResumePoint {
  /**
   * All events up to this one have been received. `null` stands for the start of the bus, `undefined` for an unknown
   * position.
   */
  #base: EventKey | null | undefined;
  /** Of the events before this one, only late ones can still arrive. */
  #behind: EventKey | null | undefined;
  /** The client has last asked the hub for the events after this one. */
  #asked: EventKey | null | undefined;
  /**
   * When the replay was listed, if the base is part of one. Events that arrived later are still to come, even if they
   * precede the base.
   */
  #listed: string | undefined;
  /** An event of the replay that is dated before this time becomes `#behind`. */
  #listedEdge = "";
  /** Whether events are received in the order of a replay, so that each is a new base. */
  #isReplay = false;
  /** All events that had arrived before this moment, or before the last event, have been received. */
  #settled: string | undefined;
  #last: EventKey | undefined;
  /** Whether events are received in the order of their arrival on the bus. */
  #isLive = false;
  /** Later events that had been handled before the subscription began, by id. They come again. */
  readonly #handled = new Map<string, EventKey>();
  /** The events received since the base, by id, in the order in which they were received. */
  readonly #seen = new Map<string, Seen>();
  #bytes = 0;
  /** Gaps up to this event had been reported when the subscription began. */
  #gone: EventKey | undefined;
  /** As {@linkcode Position.unhandled}, until an event has been received. */
  #unhandled: string | undefined;
  /** The last events of the gaps that have been reported since. */
  readonly #gaps = new Set<string>();

  /**
   * Begins where an earlier subscription has stopped.
   *
   * @param position the position
   */
  beginAt({ after, seen, gone, settled, unhandled }: Position): void {
    this.begin(after ?? null, settled);
    // The hub sends no event again up to `after`.
    for (const event of seen) if (event.id !== after?.id) this.#handled.set(event.id, event);
    this.#gone = gone;
    this.#unhandled = unhandled;
  }

  /**
   * Sets the position, if it is unknown.
   *
   * @param after the last event that the client is not to receive; `null` for the start of the bus
   * @param settled the moment that goes with it, if the bus reports any
   */
  begin(after: EventKey | null, settled?: Settled): void {
    if (this.#base !== undefined) return;
    this.#base = this.#behind = this.#asked = after;
    if (settled === undefined) return;
    if (settled.last === undefined) {
      this.#listed = settled.time;
    } else {
      this.#settled = settled.time;
      this.#last = { id: settled.last, time: "" };
    }
  }

  /** Forgets the position and all events. */
  clear(): void {
    this.#base =
      this.#behind =
      this.#asked =
      this.#listed =
      this.#settled =
      this.#last =
        undefined;
    this.#isReplay = this.#isLive = false;
    this.#seen.clear();
    this.#bytes = 0;
  }

  /**
   * Records that the connection has closed: the next one has an order of its own.
   *
   * @param isInOrder whether the events of all filters came in one order
   */
  disconnected(isInOrder = true): void {
    this.#isReplay = this.#isLive = false;
    if (this.isExact) return;
    this.#forgetOutsideWindow(Date.now());
    const [base, last] = [this.#base, this.#last];
    // A directory delivers late events first, and reports moments only after them. They are dated before the base.
    const isNext = last && this.#seen.has(last.id) && (base === null || (base?.time && last.time >= base.time));
    if (isInOrder && isNext) this.#forgetBefore("", last);
    // The next connection may close before it has delivered an event.
    this.#last = undefined;
  }

  /** Records that the following events are a replay in the bus's order, as it was listed at a moment. */
  listed(time: string): void {
    this.#listed = time;
    this.#listedEdge = settlingEdge(time);
    this.#isReplay = true;
    this.#isLive = false;
    this.#settled = this.#last = undefined;
  }

  /**
   * Records that every event that had arrived before a moment has been received. The following ones are received in the
   * order of their arrival.
   *
   * @param time the moment
   * @param last the last event that had arrived; the last one received, if not given
   */
  settled(time: string, last?: EventKey): void {
    this.#isReplay = false;
    this.#isLive = true;
    if (last !== undefined) this.#last = last;
    if (this.#settled !== undefined && time <= this.#settled) return;
    this.#settled = time;
    this.#forgetSettled(time);
  }

  /**
   * Records an event.
   *
   * @param event id and time of the event
   * @param bytes length of its envelope
   * @returns whether it has neither been received before nor handled
   */
  note({ id, time }: EventKey, bytes: number): boolean {
    const event = { id, time };
    if (this.#isReplay) {
      this.begin(event);
      this.#base = event;
      if (time < this.#listedEdge) this.#behind = event;
    }
    if (this.#isReplay || this.#isLive || this.#settled === undefined) this.#last = event;
    if (this.#seen.has(id)) return false;
    this.begin(event);
    this.#unhandled = undefined;
    this.#seen.set(id, { id, time, bytes, received: Date.now() });
    this.#bytes += bytes;
    this.#keepWithinBounds();
    return !this.#handled.delete(id);
  }

  /**
   * Records a gap.
   *
   * @param until the last removed event
   * @returns whether to report it: a hub does not know which events after the resume point the client has received
   */
  noteGap(until: EventKey): boolean {
    const gap = `${until.time} ${until.id}`;
    const unhandled = this.#unhandled;
    if (this.#gaps.has(gap) || this.#seen.has(until.id)) return false;
    if (unhandled === undefined && this.#handled.has(until.id)) return false;
    if (!this.#isLive && !this.#isLate(until)) {
      const seen = [...this.#handled.values(), ...this.#seen.values()];
      if (isKnownGap({ after: this.#base ?? undefined, seen, gone: this.#gone, unhandled }, until)) return false;
    }
    if (this.#gaps.size === MAX_GAPS) this.#gaps.clear();
    this.#gaps.add(gap);
    return true;
  }

  /** The event after which the client has last asked to resume; `null` for the start of the bus. */
  get asked(): EventKey | null | undefined {
    return this.#asked;
  }

  /** Whether an event has arrived late. A gap up to such an event is new to the client. */
  #isLate(event: EventKey): boolean {
    if (this.#settled !== undefined) {
      return event.time < settlingEdge(this.#settled);
    }
    // A replay comes in order. The events that have arrived since it was listed follow it, with any date.
    const last = this.#isReplay ? this.#base : this.#asked;
    return this.#listed !== undefined && !!last && !isAfter(event, last);
  }

  /** Whether an event is dated before the position, although it follows: the clock of its publisher is behind. */
  isBackdated({ time }: EventKey): boolean {
    return time < (this.#base?.time ?? "");
  }

  /** Whether the hub reports moments, so that late events are received however old they are. */
  get isExact(): boolean {
    return this.#settled !== undefined || this.#listed !== undefined;
  }

  /**
   * Returns the position to ask the hub for.
   *
   * @param now the present time, in milliseconds since 1970
   * @returns `undefined` if it is unknown
   */
  resume(now = Date.now()): ReplayFrom | undefined {
    if (this.#settled !== undefined && this.#last !== undefined) {
      return { after: this.#last.id, settled: this.#settled };
    }
    this.#asked = this.#base;
    if (this.#base === undefined) return undefined;
    if (this.#listed !== undefined) return { after: this.#base?.id ?? null, listed: this.#listed };
    this.#forgetOutsideWindow(now);
    return { after: this.#base?.id ?? null };
  }

  /**
   * Returns the position to ask a 9P server for. For a subscription that has just begun, this position is earlier than
   * that of {@linkcode resume}. Call {@linkcode disconnected} first.
   *
   * @param takesSettled whether the server accepts a moment with its last event. Older servers send more events again
   * @returns `undefined` if it is unknown
   */
  resumeBehind(takesSettled: boolean): ResumeFrom | undefined {
    const behind = this.#asked = this.#behind;
    if (behind === undefined) return undefined;
    const moment = this.#settled ?? this.#listed;
    const after = behind?.id ?? null;
    if (moment === undefined) return { after };
    const isFarBack = (behind?.time ?? "") < settlingEdge(moment);
    if (isFarBack && takesSettled && this.#settled !== undefined && this.#last !== undefined) {
      return { after: this.#last.id, settled: this.#settled };
    }
    return { after, listed: moment };
  }

  /** Forgets events when there are twice as many as needed: each time, it looks at all of them. */
  #keepWithinBounds(): void {
    if (!this.isExact) {
      if (this.#seen.size > 2 * MAX_EVENTS || this.#bytes > 2 * MAX_BYTES) this.#forgetBefore("");
      return;
    }
    if (this.#seen.size <= 2 * MAX_SETTLING_EVENTS) return;
    const listed = this.#isReplay ? this.#listedEdge : "";
    for (const [id, { time }] of this.#seen) {
      // Of a replay, only the events dated from `#listedEdge` on may come again.
      if (this.#seen.size <= MAX_SETTLING_EVENTS && time >= listed) return;
      this.#forget(id);
    }
  }

  /** Forgets the events that cannot come again: they are dated, and were received, well before the moment. */
  #forgetSettled(moment: string): void {
    const latest = millisecondsOf(moment) - SETTLING_MS;
    const edge = startOfMillisecond(latest);
    for (const event of this.#seen.values()) {
      if (event.received >= latest) return;
      if (event.time < edge) this.#leaveBehind(event);
    }
  }

  #forgetOutsideWindow(now: number): void {
    let newest = "";
    for (const { time } of this.#seen.values()) if (time > newest) newest = time;
    // An event from a clock that is ahead does not move the window, nor does one without a valid time.
    const newestMs = Math.min(millisecondsOf(newest), now);
    this.#forgetBefore(newestMs >= WINDOW_MS ? startOfMillisecond(newestMs - WINDOW_MS) : "");
  }

  /**
   * Forgets the first events that were received, if they are dated before a time or beyond the limits. The last of them
   * is the new base. A bus that reports no moments delivers all events in one order, but that need not be the order of
   * their times: the clocks of publishers differ.
   *
   * @param edge the time
   * @param last forgets all events up to this one instead
   */
  #forgetBefore(edge: string, last?: EventKey): void {
    for (const event of this.#seen.values()) {
      if (!last && event.time >= edge && this.#seen.size <= MAX_EVENTS && this.#bytes <= MAX_BYTES) return;
      this.#forget(event.id);
      this.#base = this.#behind = event;
      if (event.id === last?.id) return;
    }
  }

  #leaveBehind(event: EventKey): void {
    this.#forget(event.id);
    if (!this.#base || isAfter(event, this.#base)) this.#base = event;
    if (!this.#behind || isAfter(event, this.#behind)) this.#behind = event;
  }

  #forget(id: string): void {
    this.#bytes -= this.#seen.get(id)?.bytes ?? 0;
    this.#seen.delete(id);
  }
}

/** Returns the date from which on a bus may repeat events, for a client that resumes at a moment. */
export function settlingEdge(moment: string): string {
  return startOfMillisecond(millisecondsOf(moment) - SETTLING_MS);
}
