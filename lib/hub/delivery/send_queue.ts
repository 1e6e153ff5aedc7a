/**
 * Frames queued for one client. The queue keeps the socket's buffer small: the hub can drop queued frames, but a socket's buffer stays in memory until its peer reads.
 *
 * @module
 */
import { type BudgetedQueue, MAX_SOCKET_BYTES, QueueBudget, type WriteBudget } from "../../runtime/memory_budget.ts";
import type { SocketAdapter } from "../transports/socket.ts";
import type { BatchCache, Frame, FrameList } from "./frames.ts";

/** Options of a {@linkcode SendQueue}. */
export interface SendQueueOptions {
  /** The number of bytes that the socket may hold. */
  readonly writeBudget: WriteBudget;
  /** The frames that are queued for all slow clients. */
  readonly unread: UnreadFrames;
  /** Joins frames, for a client that accepts batches. */
  readonly batches?: BatchCache;
  /**
   * Called for a sample of the events, when the queue passes them to the socket. Receives the time when the oldest
   * was published.
   */
  readonly onSent?: (time: string) => void;
  /**
   * Called when the client reads too slowly, by the {@linkcode Scheduler} that flushes the queue. It disconnects the
   * client.
   */
  readonly onStall: (reason: string) => void;
}

const NONE: readonly Frame[] = [];

/** The queue of one client. */
export class SendQueue implements BudgetedQueue {
  /** Whether the {@linkcode Scheduler} is about to flush it. */
  isScheduled = false;
  /** The {@linkcode Scheduler} calls it for a sample of the events, when the queue passes them to the socket. */
  readonly onSent: ((time: string) => void) | undefined;
  readonly onStall: (reason: string) => void;
  readonly #socket: SocketAdapter;
  readonly #writeBudget: WriteBudget;
  readonly #unread: UnreadFrames;
  readonly #batches: BatchCache | undefined;
  #frames: readonly Frame[] = NONE;
  /** Whether no other queue shares the list. */
  #isOwn = false;
  /** Whether the last flush has left some frames, so that all of them are in `#unread`. */
  #isSlow = false;
  /** Number of the frames that the socket has received. */
  #handed = 0;
  #bytes = 0;
  /** Upper bound of the bytes in the socket: the last number that it reported, plus the frames since then. */
  #heldBytes = 0;
  /** Total bytes written to the socket. */
  #totalBytes = 0;
  #room: PromiseWithResolvers<void> | undefined;

  /**
   * @param socket destination of the frames
   * @param options budgets and callbacks
   */
  constructor(socket: SocketAdapter, { writeBudget, unread, batches, onSent, onStall }: SendQueueOptions) {
    this.#socket = socket;
    this.#writeBudget = writeBudget;
    this.#unread = unread;
    this.#batches = batches;
    this.onSent = onSent;
    this.onStall = onStall;
  }

  /** Estimated cost of a flush, in writes of short frames. */
  get writes(): number {
    const frames = this.#batches === undefined && !this.#socket.sendsTogether ? this.#frames.length - this.#handed : 1;
    return Math.max(frames, Math.floor(this.#bytes / MAX_SOCKET_BYTES));
  }

  /** Bytes queued. */
  get bytes(): number {
    return this.#bytes;
  }

  get heldBytes(): number {
    return this.#isSlow ? this.#unread.shareOf(this.#frames.slice(this.#handed)) : 0;
  }

  /** Disconnects the client. */
  evict(): void {
    this.onStall("all clients together have too much to read, and this one has the most");
  }

  /** When the first queued event was published; `undefined` if that is unknown or none is queued. */
  get oldest(): string | undefined {
    return this.#handed < this.#frames.length ? this.#frames[this.#handed].time : undefined;
  }

  /** Bytes that the socket has sent, as far as it reports them. */
  get sentBytes(): number {
    return this.#totalBytes - this.#heldBytes;
  }

  /** Adds a frame. */
  push(frame: Frame): void {
    this.#own().push(frame);
    this.#bytes += frame.bytes;
    if (this.#isSlow) this.#unread.add(frame);
  }

  /** Adds frames. The queue shares the list while it holds nothing else. */
  pushAll({ list, bytes }: FrameList): void {
    if (this.#frames.length > 0) {
      const frames = this.#own();
      for (const frame of list) frames.push(frame);
      if (this.#isSlow) { for (const frame of list) this.#unread.add(frame); }
    } else {
      this.#frames = list;
      this.#isOwn = false;
    }
    this.#bytes += bytes;
  }

  #own(): Frame[] {
    if (!this.#isOwn) this.#frames = [...this.#frames];
    this.#isOwn = true;
    // The list is a copy that only this queue has, so the queue may change it.
    return this.#frames as Frame[];
  }

  /**
   * Waits until there is capacity for stored events. There is none while the socket holds an event longer than its
   * budget. Meanwhile, the replay pauses, and new events stay on the bus. If they were queued here, they would
   * exceed the limit. The hub would close the connection, and the same would happen each time that the client resumes.
   *
   * @returns `undefined` if there is capacity
   */
  room(): Promise<void> | undefined {
    if (this.#hasRoom) return undefined;
    this.#room ??= Promise.withResolvers();
    return this.#room.promise;
  }

  get #hasRoom(): boolean {
    return this.#bytes <= MAX_SOCKET_BYTES && this.#canHold(0);
  }

  /**
   * Writes frames to the socket, up to the write budget.
   *
   * @returns whether the queue is empty and no caller awaits {@linkcode room}
   */
  flush(): boolean {
    const isEmpty = this.#handOver();
    if (this.#room === undefined) return isEmpty;
    if (!this.#hasRoom) return false;
    this.#room.resolve();
    this.#room = undefined;
    return isEmpty;
  }

  #handOver(): boolean {
    while (this.#handed < this.#frames.length) {
      if (!this.#canHold(this.#frames[this.#handed].bytes)) {
        this.#compact();
        if (!this.#isSlow) {
          for (let at = this.#handed; at < this.#frames.length; at++) this.#unread.add(this.#frames[at]);
        }
        this.#isSlow = true;
        return false;
      }
      const before = this.#bytes;
      const frames = this.#takeSome();
      let bytes = before - this.#bytes;
      if (this.#batches === undefined) {
        this.#socket.sendAll(frames);
      } else {
        const batch = this.#batches.join(frames);
        this.#socket.sendAll([batch]);
        bytes = batch.bytes;
      }
      this.#heldBytes += bytes;
      this.#totalBytes += bytes;
    }
    this.#clear();
    return true;
  }

  /** Drops all that is queued. */
  close(): void {
    this.#clear();
    this.#room?.resolve();
    this.#room = undefined;
  }

  #clear(): void {
    if (this.#isSlow) {
      for (let at = this.#handed; at < this.#frames.length; at++) this.#unread.delete(this.#frames[at]);
    }
    this.#isSlow = false;
    this.#frames = NONE;
    this.#isOwn = false;
    this.#handed = 0;
    this.#bytes = 0;
  }

  /** Whether the socket may hold a frame of so many bytes. It may hold any frame by itself. */
  #canHold(bytes: number): boolean {
    return this.#hasRoomFor(bytes) || this.#heldBytes === 0;
  }

  #hasRoomFor(bytes: number): boolean {
    if (this.#heldBytes + bytes <= this.#writeBudget.bytes) return true;
    this.#heldBytes = this.#socket.bufferedAmount;
    return this.#heldBytes + bytes <= this.#writeBudget.bytes;
  }

  #take(): Frame {
    const frame = this.#frames[this.#handed++];
    this.#bytes -= frame.bytes;
    if (this.#isSlow) this.#unread.delete(frame);
    return frame;
  }

  /** Takes as many frames as the socket may hold, at least one. Each counts a byte more, for what separates them. */
  #takeSome(): readonly Frame[] {
    const begin = this.#handed;
    if (begin === 0 && !this.#isSlow && this.#hasRoomFor(this.#bytes + this.#frames.length - 1)) {
      this.#handed = this.#frames.length;
      this.#bytes = 0;
      return this.#frames;
    }
    let room = this.#writeBudget.bytes - this.#heldBytes - this.#take().bytes;
    while (this.#handed < this.#frames.length && (room -= this.#frames[this.#handed].bytes + 1) >= 0) this.#take();
    const isAll = begin === 0 && this.#handed === this.#frames.length;
    return isAll ? this.#frames : this.#frames.slice(begin, this.#handed);
  }

  /** Removes the written frames, once they are most of the list. */
  #compact(): void {
    if (this.#handed <= this.#frames.length / 2) return;
    this.#frames = this.#frames.slice(this.#handed);
    this.#isOwn = true;
    this.#handed = 0;
  }
}

/**
 * Bytes that each slow client may have in any case. After a restart of the hub, thousands of clients replay events at
 * once, and a replay queues less than this, unless its events are long.
 */
const QUEUE_BYTES = 2 * MAX_SOCKET_BYTES;

/** Approximate memory of a frame besides its text, in bytes. */
const FRAME_BYTES = 100;

/**
 * Limits the memory of the frames that are queued for slow clients. Thousands of clients can wait for the same event,
 * whose frame then counts once.
 */
export class UnreadFrames extends QueueBudget {
  readonly #maxBytes: number;

  /** @param maxBytes maximum bytes, unless {@linkcode QUEUE_BYTES} for each client are more */
  constructor(maxBytes: number) {
    super({ itemBytes: FRAME_BYTES });
    this.#maxBytes = maxBytes;
  }

  /** Disconnects the slow clients with the largest shares, if the frames take too much. */
  limit(queues: Iterable<BudgetedQueue>): void {
    if (this.bytes <= this.#maxBytes) return;
    const all = [...queues];
    const maxBytes = Math.max(this.#maxBytes, QUEUE_BYTES * all.length);
    if (this.bytes > maxBytes) this.shrink(all, maxBytes);
  }
}
