/**
 * Decides when queued frames go to the sockets, and when the hub pauses so that clients can read.
 *
 * The system call for a write costs many times what the hub's own work does. The transport `ws` writes several frames
 * in a row together, so these cost little more than one. So the scheduler buffers events. After a flush of several
 * events, it waits for as many new ones, as long as they keep coming. After a flush of one event, it does not wait. It
 * flushes in slices, since a socket sends only after a yield to the event loop.
 *
 * A `WebSocket` has no drain event, so the scheduler polls full sockets until they have sent
 * something.
 *
 * @module
 */
import { isTurnOver, queueMacrotask } from "../../async/event_loop.ts";
import { MAX_SOCKET_BYTES } from "../../runtime/memory_budget.ts";
import type { Timer } from "../../time/clock.ts";
import type { SendQueue, UnreadFrames } from "./send_queue.ts";

/** How long to wait for the next event, as a fraction of the duration of the last flush. */
const PATIENCE = 1 / 4;

/** Approximate number of socket writes in one time slice. */
const SLICE_WRITES = 256;

/**
 * Live events that the hub delivers even in an expired time slice, and the time budget for them. A replay
 * or a listing can use up every time slice. The hub would then deliver one live event in each.
 *
 * A replay sends four times as many in a time slice. It must be faster than the live events, or it never catches up.
 */
const LIVE_EVENTS = 8;
const LIVE_MS = 2;

/** The hub does not pause for a client that has read nothing for so long, in milliseconds. */
const PROGRESS_MS = 500;

/** Polling interval of full sockets, in milliseconds. It grows while they send nothing. */
const MIN_LOOK_MS = 1;
const MAX_LOOK_MS = 50;

/** Bytes of events after which the hub yields so that sockets can send: the size of one socket's buffer. */
const TURN_BYTES = MAX_SOCKET_BYTES;

/**
 * The rate at which all slow clients together can read a burst, in bytes a millisecond. The hub pauses for as long as
 * they need at this rate, but for {@linkcode MAX_PAUSE_MS} at most, so that they delay others little.
 */
const MIN_READ_BYTES_PER_MS = 16 * 1024;
const MAX_PAUSE_MS = 100;

/** Options of a {@linkcode Scheduler}. */
export interface SchedulerOptions {
  /** Adds the buffered events to the queues. Called before each flush. */
  readonly distribute: () => void;
  /** How long a socket may send nothing while frames are queued for it, in milliseconds. */
  readonly stallMs: number;
  /** The hub pauses for a client while more bytes than this are queued for it. */
  readonly behindBytes: number;
  /** The frames that are queued for all slow clients. */
  readonly unread: UnreadFrames;
}

/** Flushes the queues of a hub. */
export class Scheduler {
  readonly #options: SchedulerOptions;
  #scheduled: SendQueue[] = [];
  /** The queues of the current flush, and how many of them it has done. */
  #flushing: readonly SendQueue[] = [];
  #flushed = 0;
  #awaitsTurn = false;
  /** Events buffered now, and at the last tick. */
  #events = 0;
  #eventsBefore = 0;
  /** When the newest buffered event came, and the first. */
  #newestAt = 0;
  #firstAt = 0;
  /** When the current flush began; 0 if there is none. */
  #flushBegan = 0;
  /** How many events the last flush had, and how long it took, in milliseconds. */
  #lastEvents = 0;
  #lastFlushMs = 0;
  /** Bytes of events since the last complete flush. */
  #turnBytes = 0;
  /** When the hub last resumed after a pause, and how many events it has read since. */
  #resumedAt = 0;
  #eventsSince = 0;
  /** Queues whose socket is full, with what it had sent when it last made progress. */
  readonly #full = new Map<SendQueue, { sentBytes: number; since: number }>();
  #lookTimer: Timer | undefined;
  #lookMs = MIN_LOOK_MS;
  #closed = false;

  /** @param options the callback and the thresholds for slow clients */
  constructor(options: SchedulerOptions) {
    this.#options = options;
  }

  /** Schedules a flush for an event that is about to be distributed. */
  gather(): void {
    this.#events++;
    this.#awaitTurn();
  }

  /** Adds the buffered events to the queues now, so that what is queued next comes after them. */
  distribute(): void {
    this.#options.distribute();
  }

  /** Schedules a flush of a queue. */
  add(queue: SendQueue): void {
    if (queue.isScheduled) return;
    queue.isScheduled = true;
    this.#scheduled.push(queue);
    this.#awaitTurn();
  }

  /** Stops polling a queue that is closed. */
  delete(queue: SendQueue): void {
    this.#full.delete(queue);
  }

  /** Flushes all queues now. */
  flush(): void {
    while (this.#hasWork) this.#flushSlice(Infinity);
    this.#flushBegan = 0;
  }

  /** Resolves in the next time slice. */
  async turn(): Promise<void> {
    await new Promise<void>((resolve) => queueMacrotask(resolve));
    this.#resumedAt = performance.now();
    this.#eventsSince = 0;
  }

  /**
   * Pauses the hub when the time slice expires. Also pauses it after each {@linkcode TURN_BYTES} of events,
   * unless a flush has come in between. The slice can expire without a flush, since it takes time to find the receivers
   * of an event, even if there are none.
   *
   * @param bytes of the event that was buffered last
   * @returns `undefined` if the hub need not pause
   */
  pause(bytes: number): Promise<void> | undefined {
    this.#turnBytes += bytes;
    if (this.#turnBytes >= TURN_BYTES) return this.#letClientsRead(this.#turnBytes);
    if (++this.#eventsSince < LIVE_EVENTS && performance.now() - this.#resumedAt < LIVE_MS) return undefined;
    // This does not wait for `yieldToEventLoop`, since all clients wait for these events, and `yieldToEventLoop` comes
    // after the long work of single clients.
    return isTurnOver() ? this.turn() : undefined;
  }

  /** Lets the sockets send. Then waits for clients that are far behind, but only while they read. */
  async #letClientsRead(bytes: number): Promise<void> {
    // Enough is buffered: flush from the next time slice on.
    this.#lastEvents = 0;
    const began = performance.now();
    for (;;) {
      do await this.turn(); while (this.#hasWork && !this.#closed);
      this.#look();
      const patience = this.#countBehind() * bytes / MIN_READ_BYTES_PER_MS;
      if (performance.now() - began >= Math.min(MAX_PAUSE_MS, patience)) break;
    }
    this.#turnBytes = 0;
  }

  /** Counts the clients that are far behind, but have read something recently. */
  #countBehind(): number {
    const recently = performance.now() - PROGRESS_MS;
    let count = 0;
    for (const [queue, { since }] of this.#full) {
      if (queue.bytes > this.#options.behindBytes && since > recently) count++;
    }
    return count;
  }

  /** Cancels polling and all scheduled flushes. */
  close(): void {
    this.#closed = true;
    clearTimeout(this.#lookTimer);
    this.#full.clear();
  }

  get #hasWork(): boolean {
    return this.#flushing.length > 0 || this.#events > 0 || this.#scheduled.length > 0;
  }

  #awaitTurn(): void {
    if (this.#awaitsTurn) return;
    this.#awaitsTurn = true;
    this.#firstAt = this.#newestAt = performance.now();
    queueMacrotask(this.#turn);
  }

  /** Bound once, since it is called in nearly every time slice. */
  readonly #turn = () => {
    if (this.#closed) return;
    const now = performance.now();
    if (this.#flushing.length === 0 && this.#flushBegan > 0) {
      this.#lastFlushMs = now - this.#flushBegan;
      this.#flushBegan = 0;
      this.#firstAt = this.#newestAt = now;
    }
    if (this.#flushing.length > 0 || (this.#hasWork && this.#hasGathered(now))) this.#flushSlice(SLICE_WRITES);
    this.#awaitsTurn = this.#hasWork || this.#flushBegan > 0;
    if (this.#awaitsTurn) queueMacrotask(this.#turn);
  };

  #hasGathered(now: number): boolean {
    if (this.#events !== this.#eventsBefore) this.#newestAt = now;
    this.#eventsBefore = this.#events;
    return this.#lastEvents <= 1 || this.#events >= this.#lastEvents ||
      now - this.#newestAt > this.#lastFlushMs * PATIENCE ||
      now - this.#firstAt > this.#lastFlushMs;
  }

  #flushSlice(writes: number): void {
    if (this.#flushing.length === 0) {
      this.#options.distribute();
      this.#flushing = this.#scheduled;
      this.#scheduled = [];
      this.#flushed = 0;
      this.#lastEvents = this.#events;
      this.#events = this.#eventsBefore = 0;
      this.#flushBegan = performance.now();
    }
    for (let sent = 0; this.#flushed < this.#flushing.length && sent < writes; this.#flushed++) {
      const queue = this.#flushing[this.#flushed];
      queue.isScheduled = false;
      // Measure one client of the slice. The others are sent events at nearly the same time.
      const oldest = sent === 0 ? queue.oldest : undefined;
      sent += queue.writes;
      if (!queue.flush()) this.#lookAt(queue);
      else if (oldest !== undefined) queue.onSent?.(oldest);
    }
    if (this.#flushed < this.#flushing.length) return;
    this.#flushing = [];
    this.#turnBytes = 0;
  }

  #lookAt(queue: SendQueue): void {
    if (this.#full.has(queue)) return;
    this.#full.set(queue, { sentBytes: queue.sentBytes, since: performance.now() });
    this.#lookMs = MIN_LOOK_MS;
    this.#lookLater();
  }

  #lookLater(): void {
    this.#lookTimer ??= setTimeout(() => {
      this.#lookTimer = undefined;
      this.#look();
    }, this.#lookMs);
  }

  /** Flushes the queues of full sockets, as far as these have capacity again. */
  #look(): void {
    const now = performance.now();
    this.#lookMs = Math.min(MAX_LOOK_MS, this.#lookMs * 2);
    for (const [queue, progress] of this.#full) {
      const { oldest } = queue;
      const isDone = queue.flush();
      if (isDone || queue.sentBytes !== progress.sentBytes) {
        if (isDone) this.#full.delete(queue);
        progress.sentBytes = queue.sentBytes;
        progress.since = now;
        this.#lookMs = MIN_LOOK_MS;
        if (oldest !== undefined && (isDone || queue.oldest !== oldest)) queue.onSent?.(oldest);
      } else if (now - progress.since > this.#options.stallMs) {
        queue.onStall("the client has read nothing");
      }
    }
    this.#options.unread.limit(this.#full.keys());
    if (this.#full.size > 0) this.#lookLater();
  }
}
