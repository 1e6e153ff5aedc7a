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
import { isTimeSliceOver, queueMacrotask } from "../../../platform/async/event_loop.ts";
import { MAX_SOCKET_BYTES } from "../../../platform/runtime/memory_budget.ts";
import { realTime, type Timer } from "../../../platform/time/clock.ts";
import type { BacklogBudget, SendQueue } from "./send_queue.ts";

/** How long to wait for the next event, as a fraction of the duration of the last flush. */
const LINGER_FACTOR = 1 / 4;

/** Approximate number of socket writes in one time slice. */
const WRITES_PER_SLICE = 256;

/**
 * Live events that the hub delivers even in an expired time slice, and the time budget for them. A replay
 * or a listing can use up every time slice. The hub would then deliver one live event in each.
 *
 * A replay sends four times as many in a turn. It must be faster than the live events, or it never catches up.
 */
const MIN_LIVE_EVENTS_PER_SLICE = 8;
const LIVE_BUDGET_MS = 2;

/** The hub does not pause for a client that has read nothing for so long, in milliseconds. */
const PROGRESS_TIMEOUT_MS = 500;

/** Polling interval of full sockets, in milliseconds. It grows while they send nothing. */
const MIN_POLL_INTERVAL_MS = 1;
const MAX_POLL_INTERVAL_MS = 50;

/** Bytes of events after which the hub yields so that sockets can send: the size of one socket's buffer. */
const MAX_BYTES_PER_SLICE = MAX_SOCKET_BYTES;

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
  readonly stallTimeoutMs: number;
  /** The hub pauses for a client while more bytes than this are queued for it. */
  readonly highWaterBytes: number;
  /** The frames that are queued for all slow clients. */
  readonly backlogBudget: BacklogBudget;
}

/** Flushes the queues of a hub. */
export class Scheduler {
  readonly #options: SchedulerOptions;
  #scheduled: SendQueue[] = [];
  /** The queues of the current flush, and how many of them it has done. */
  #flushing: readonly SendQueue[] = [];
  #flushedCount = 0;
  #isTickScheduled = false;
  /** Events buffered now, and at the last tick. */
  #bufferedEvents = 0;
  #bufferedAtLastTick = 0;
  /** Whether a buffered event has several receivers. If none has, waiting for more events would save few writes. */
  #hasSharedEvent = false;
  /** When the newest buffered event came, and the first. */
  #newestEventAt = 0;
  #firstEventAt = 0;
  /** When the current flush began; 0 if there is none, or it is not measured. */
  #flushStartedAt = 0;
  /** How many events the last flush had, and how long it took, in milliseconds. */
  #lastFlushEvents = 0;
  #lastFlushMs = 0;
  /** Bytes of events since the last complete flush. */
  #sliceBytes = 0;
  /** When the hub last resumed after a pause, and how many events it has read since. */
  #resumedAt = 0;
  #eventsSinceResume = 0;
  /** Queues whose socket is full, each with the bytes that it had sent when it last made progress. */
  readonly #blockedQueues = new Map<SendQueue, { sentBytes: number; since: number }>();
  #pollTimer: Timer | undefined;
  #pollIntervalMs = MIN_POLL_INTERVAL_MS;
  #isClosed = false;

  constructor(options: SchedulerOptions) {
    this.#options = options;
  }

  /** Schedules a flush for an event that is about to be distributed. */
  recordBufferedEvent(receivers: number): void {
    this.#hasSharedEvent ||= receivers > 1;
    this.#bufferedEvents++;
    this.#scheduleTick();
  }

  /** Adds the buffered events to the queues now, so that later frames come after them. */
  distribute(): void {
    this.#options.distribute();
  }

  /** Schedules a flush of a queue. */
  add(queue: SendQueue): void {
    if (queue.isScheduled) return;
    queue.isScheduled = true;
    this.#scheduled.push(queue);
    this.#scheduleTick();
  }

  /** Stops polling a queue that is closed. */
  delete(queue: SendQueue): void {
    this.#blockedQueues.delete(queue);
  }

  /** Flushes all queues now. */
  flush(): void {
    while (this.#hasWork) this.#flushSlice(Infinity);
    this.#flushStartedAt = 0;
  }

  /** Resolves in the next time slice. */
  async yieldTimeSlice(): Promise<void> {
    await new Promise<void>((resolve) => queueMacrotask(resolve));
    this.#resumedAt = realTime.now();
    this.#eventsSinceResume = 0;
  }

  /**
   * Pauses the hub when the time slice expires. Also pauses it after each {@linkcode MAX_BYTES_PER_SLICE} of events,
   * unless a flush has come in between. The slice can expire without a flush, since it takes time to find the receivers
   * of an event, even if there are none.
   *
   * @param bytes size of the event that was buffered last
   * @returns `undefined` if the hub need not pause
   */
  throttle(bytes: number): Promise<void> | undefined {
    this.#sliceBytes += bytes;
    if (this.#sliceBytes >= MAX_BYTES_PER_SLICE) return this.#waitForSlowClients(this.#sliceBytes);
    if (++this.#eventsSinceResume < MIN_LIVE_EVENTS_PER_SLICE && realTime.now() - this.#resumedAt < LIVE_BUDGET_MS) {
      return undefined;
    }
    // This does not wait for `yieldToEventLoop`, since all clients wait for these events, and `yieldToEventLoop` comes
    // after the long work of single clients.
    return isTimeSliceOver() ? this.yieldTimeSlice() : undefined;
  }

  /** Lets the sockets send. Then waits for clients that are far behind, but only while they read. */
  async #waitForSlowClients(bytes: number): Promise<void> {
    // Enough is buffered: flush from the next time slice on.
    this.#lastFlushEvents = 0;
    const startedAt = realTime.now();
    for (;;) {
      do await this.yieldTimeSlice(); while (this.#hasWork && !this.#isClosed);
      this.#pollBlockedQueues();
      const maxWaitMs = this.#countLaggingClients() * bytes / MIN_READ_BYTES_PER_MS;
      if (realTime.now() - startedAt >= Math.min(MAX_PAUSE_MS, maxWaitMs)) break;
    }
    this.#sliceBytes = 0;
  }

  /** Counts the clients that are far behind, but have read something recently. */
  #countLaggingClients(): number {
    const progressCutoff = realTime.now() - PROGRESS_TIMEOUT_MS;
    let count = 0;
    for (const [queue, { since }] of this.#blockedQueues) {
      if (queue.bytes > this.#options.highWaterBytes && since > progressCutoff) count++;
    }
    return count;
  }

  /** Cancels polling and all scheduled flushes. */
  close(): void {
    this.#isClosed = true;
    realTime.clearTimeout(this.#pollTimer);
    this.#blockedQueues.clear();
  }

  get #hasWork(): boolean {
    return this.#flushing.length > 0 || this.#bufferedEvents > 0 || this.#scheduled.length > 0;
  }

  #scheduleTick(): void {
    if (this.#isTickScheduled) return;
    this.#isTickScheduled = true;
    this.#firstEventAt = this.#newestEventAt = realTime.now();
    queueMacrotask(this.#tick);
  }

  /** Runs one step of the scheduler. It is bound once, since it is called in nearly every time slice. */
  readonly #tick = () => {
    if (this.#isClosed) return;
    const now = realTime.now();
    if (this.#flushing.length === 0 && this.#flushStartedAt > 0) {
      this.#lastFlushMs = now - this.#flushStartedAt;
      this.#flushStartedAt = 0;
      this.#firstEventAt = this.#newestEventAt = now;
    }
    if (this.#flushing.length > 0 || (this.#hasWork && this.#isBatchReady(now))) this.#flushSlice(WRITES_PER_SLICE);
    this.#isTickScheduled = this.#hasWork || this.#flushStartedAt > 0;
    if (this.#isTickScheduled) queueMacrotask(this.#tick);
  };

  #isBatchReady(now: number): boolean {
    if (this.#bufferedEvents !== this.#bufferedAtLastTick) this.#newestEventAt = now;
    this.#bufferedAtLastTick = this.#bufferedEvents;
    return this.#lastFlushEvents <= 1 || this.#bufferedEvents >= this.#lastFlushEvents ||
      now - this.#newestEventAt > this.#lastFlushMs * LINGER_FACTOR ||
      now - this.#firstEventAt > this.#lastFlushMs;
  }

  #flushSlice(writes: number): void {
    if (this.#flushing.length === 0) {
      this.#options.distribute();
      this.#flushing = this.#scheduled;
      this.#scheduled = [];
      this.#flushedCount = 0;
      this.#lastFlushEvents = this.#hasSharedEvent ? this.#bufferedEvents : 0;
      this.#hasSharedEvent = false;
      this.#bufferedEvents = this.#bufferedAtLastTick = 0;
      // Only a wait for further events needs the duration of this flush, which takes one more tick to measure.
      this.#flushStartedAt = this.#lastFlushEvents > 1 ? realTime.now() : 0;
    }
    for (let sent = 0; this.#flushedCount < this.#flushing.length && sent < writes; this.#flushedCount++) {
      const queue = this.#flushing[this.#flushedCount];
      queue.isScheduled = false;
      // Measure one client of the slice. The others are sent events at nearly the same time.
      const oldest = sent === 0 ? queue.oldestEventTime : undefined;
      sent += queue.estimatedWrites;
      if (!queue.flush()) this.#markBlocked(queue);
      else if (oldest !== undefined) queue.onSent?.(oldest);
    }
    if (this.#flushedCount < this.#flushing.length) return;
    this.#flushing = [];
    this.#sliceBytes = 0;
  }

  #markBlocked(queue: SendQueue): void {
    if (this.#blockedQueues.has(queue)) return;
    this.#blockedQueues.set(queue, { sentBytes: queue.sentBytes, since: realTime.now() });
    this.#pollIntervalMs = MIN_POLL_INTERVAL_MS;
    this.#schedulePoll();
  }

  #schedulePoll(): void {
    this.#pollTimer ??= realTime.setTimeout(() => {
      this.#pollTimer = undefined;
      this.#pollBlockedQueues();
    }, this.#pollIntervalMs);
  }

  /** Flushes the queues of full sockets, as far as these have capacity again. */
  #pollBlockedQueues(): void {
    const now = realTime.now();
    this.#pollIntervalMs = Math.min(MAX_POLL_INTERVAL_MS, this.#pollIntervalMs * 2);
    for (const [queue, progress] of this.#blockedQueues) {
      const { oldestEventTime } = queue;
      const isDone = queue.flush();
      if (isDone || queue.sentBytes !== progress.sentBytes) {
        if (isDone) this.#blockedQueues.delete(queue);
        progress.sentBytes = queue.sentBytes;
        progress.since = now;
        this.#pollIntervalMs = MIN_POLL_INTERVAL_MS;
        if (oldestEventTime !== undefined && queue.oldestEventTime !== oldestEventTime) queue.onSent?.(oldestEventTime);
      } else if (now - progress.since > this.#options.stallTimeoutMs) {
        queue.onStall("the client has read nothing");
      }
    }
    this.#options.backlogBudget.enforceLimit(this.#blockedQueues.keys());
    if (this.#blockedQueues.size > 0) this.#schedulePoll();
  }
}
