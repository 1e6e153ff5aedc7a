/**
 * The unanswered requests of one 9P connection, and the Tflushes that wait for them: flush(5).
 *
 * @module
 */
import { waitAtMost } from "../../../platform/async/timers.ts";
import type { Message } from "../../../protocols/ninep/message.ts";
import type { OpenFile, ReadRequest } from "../tree/file.ts";

/** Sends the replies of a connection. */
export interface ReplySink {
  /** Sends an answer. */
  send(message: Message): void;
  /** Returns the answer to a request that has failed. */
  toErrorReply(tag: number, error: unknown): Message;
  /** Resolves when the output has drained; `undefined` without backpressure. */
  readonly backpressure: Promise<void> | undefined;
}

/** A request that has not been answered. */
interface PendingCall {
  /** The tags of the Tflushes that wait for this request, in order. */
  readonly flushTags: number[];
  /** Cancels the request. Without this function, the request is answered before its Tflush. */
  readonly cancel?: () => void;
  /** The request that a Tflush waits for. */
  readonly target?: PendingCall;
}

/** The reply to a Tread or a Treaddir. */
type ReadReply = "Rread" | "Rreaddir";

/** A read that waits for its answer. It is a class to save memory, since ten thousand may wait. */
class ReadCall implements ReadRequest, PendingCall {
  readonly offset: bigint;
  readonly count: number;
  readonly flushTags: number[] = [];
  readonly #replyType: ReadReply;
  readonly #tag: number;
  readonly #file: OpenFile;
  readonly #calls: PendingCalls;

  constructor(reply: ReadReply, tag: number, offset: bigint, count: number, file: OpenFile, calls: PendingCalls) {
    this.offset = offset;
    this.count = count;
    this.#replyType = reply;
    this.#tag = tag;
    this.#file = file;
    this.#calls = calls;
  }

  backpressure(): Promise<void> | undefined {
    return this.#calls.replies.backpressure;
  }

  answer(data: Uint8Array): void {
    this.#calls.settle(this.#tag, this, { type: this.#replyType, tag: this.#tag, data });
  }

  fail(error: unknown): void {
    this.#calls.settle(this.#tag, this, this.#calls.replies.toErrorReply(this.#tag, error));
  }

  cancel(): void {
    this.#file.flush(this);
  }
}

/** The unanswered requests, by tag. */
export class PendingCalls {
  /** Sends the replies of a connection. */
  readonly replies: ReplySink;
  readonly #calls = new Map<number, PendingCall>();
  /** Resolves when all requests are answered, once the server is closing. */
  #idle: PromiseWithResolvers<void> | undefined;

  constructor(replies: ReplySink) {
    this.replies = replies;
  }

  /** Number of unanswered requests. */
  get size(): number {
    return this.#calls.size;
  }

  /** Whether a request with this tag has not been answered. */
  has(tag: number): boolean {
    return this.#calls.has(tag);
  }

  /** Adds a read, which its file answers. */
  addRead(reply: ReadReply, tag: number, offset: bigint, count: number, file: OpenFile): ReadRequest {
    const call = new ReadCall(reply, tag, offset, count, file, this);
    this.#calls.set(tag, call);
    return call;
  }

  /**
   * Adds a request that cannot be cancelled.
   *
   * @returns a function that answers the request
   */
  add(tag: number): (answer: Message) => void {
    const call: PendingCall = { flushTags: [] };
    this.#calls.set(tag, call);
    return (answer) => this.settle(tag, call, answer);
  }

  /**
   * Adds a request that is answered when a promise settles.
   *
   * @param answer builds the answer; not called if the request has been cancelled
   * @param cancel called once the request is answered or cancelled. Without it, the request cannot be cancelled
   */
  addPromise<Result>(
    tag: number,
    result: Promise<Result>,
    answer: (result: Result) => Message,
    cancel?: () => void,
  ): void {
    const call: PendingCall = { flushTags: [], cancel };
    this.#calls.set(tag, call);
    const settle = (answer: () => Message) => {
      if (this.#calls.get(tag) !== call) return;
      this.settle(tag, call, answer());
      cancel?.();
    };
    result.then((result) => settle(() => answer(result)))
      .catch((error) => settle(() => this.replies.toErrorReply(tag, error)));
  }

  /** Answers a request and then its Tflushes, unless the request has been answered or cancelled. */
  settle(tag: number, call: PendingCall, answer: Message | undefined): void {
    if (this.#calls.get(tag) !== call) return;
    this.#calls.delete(tag);
    if (this.#calls.size === call.flushTags.length) this.#idle?.resolve();
    if (answer !== undefined) this.replies.send(answer);
    for (const flush of call.flushTags) {
      this.#calls.delete(flush);
      this.replies.send({ type: "Rflush", tag: flush });
    }
  }

  /** Answers a Tflush once its target is answered or cancelled. */
  flush(tag: number, oldtag: number): void {
    const old = this.#calls.get(oldtag);
    if (old === undefined) return this.replies.send({ type: "Rflush", tag });
    const target = old.target ?? old;
    target.flushTags.push(tag);
    this.#calls.set(tag, { flushTags: [], target });
    if (old.cancel === undefined) return;
    old.cancel();
    this.settle(oldtag, old, undefined);
  }

  /**
   * Answers all requests with an error. Those that cannot be cancelled have some time for their own answers.
   *
   * @param error the error to answer with
   * @param graceMs how long to wait for the requests that cannot be cancelled
   */
  async close(error: unknown, graceMs: number): Promise<void> {
    for (const [tag, call] of this.#calls) {
      if (call.cancel === undefined) continue;
      call.cancel();
      this.settle(tag, call, this.replies.toErrorReply(tag, error));
    }
    this.#idle = Promise.withResolvers();
    if (this.#calls.size > 0) await waitAtMost(graceMs, this.#idle.promise);
    for (const [tag, call] of this.#calls) {
      // A Tflush is answered along with its target.
      if (call.target === undefined) this.settle(tag, call, this.replies.toErrorReply(tag, error));
    }
  }

  /** Discards all requests. Late answers then have no effect. */
  clear(): void {
    this.#calls.clear();
  }
}
