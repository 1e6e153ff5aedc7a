/**
 * Writes the messages of one connection to its socket, alone or in batches.
 *
 * @module
 */
import { measureUtf8 } from "../../platform/encoding/bytes.ts";
import { realTime, type Timer } from "../../platform/time/clock.ts";
import { MessageBatch, splitMessage } from "../../protocols/hub/framing.ts";
import { denoNetwork } from "./deno_network.ts";
import { OPEN } from "./port_socket.ts";
import type { ClientSocket } from "./transport.ts";

/** Polling interval of the socket's `bufferedAmount`, in milliseconds. */
const DRAIN_POLL_INTERVAL_MS = 1;

/** The sending half of a connection. */
export class MessageWriter {
  /** The socket, while the connection is open. Other messages are dropped. */
  socket: ClientSocket | undefined;
  /** Whether the other end joins the fragments of a long message. */
  usesFragments = false;
  /** The size of the largest batch so far, in bytes. */
  largestBatchBytes = 0;
  lastSentAt = 0;
  readonly #batch = new MessageBatch();
  readonly #drainCallbacks: (() => void)[] = [];
  #pollTimer: Timer | undefined;
  #usesBatches = false;

  /** From now on, collects messages until a microtask sends them together. The server must be a hub. */
  useBatches(): void {
    // WORKAROUND(Deno 2.9.6): Deno's own client delays a frame over 1 KB by 40 ms. That of 2.9.10 does not.
    this.#usesBatches = !(denoNetwork && this.socket instanceof WebSocket);
  }

  /** Sends an envelope, at the latest in a microtask. */
  write(text: string): void {
    if (!this.#batch.hasRoomFor(text)) this.#flush();
    this.#batch.add(text);
    if (!this.#usesBatches) this.#flush();
    else if (this.#batch.size === 1) realTime.queueMicrotask(() => this.#flush());
  }

  /** Sends the collected messages. Drops them if the socket is closing, since the connection is about to end. */
  #flush(): void {
    if (this.#batch.size === 0) return;
    const isBatch = this.#batch.size > 1;
    const text = this.#batch.take();
    if (isBatch) this.largestBatchBytes = Math.max(this.largestBatchBytes, measureUtf8(text));
    if (this.socket?.readyState !== OPEN) return;
    this.lastSentAt = realTime.now();
    if (!this.usesFragments) this.socket.send(text);
    else for (const fragment of splitMessage(text)) this.socket?.send(fragment);
  }

  /** Calls back once the socket has handed all frames to the network; never, if the connection closes before. */
  whenDrained(callback: () => void): void {
    if (this.#drainCallbacks.push(callback) === 1) this.#pollBufferedAmount();
  }

  /** Polls until the socket's buffer is empty, since a WebSocket has no event for that. */
  #pollBufferedAmount(): void {
    this.#pollTimer = realTime.setTimeout(() => {
      if (this.socket?.bufferedAmount || this.socket?.readyState !== OPEN) return this.#pollBufferedAmount();
      for (const callback of this.#drainCallbacks.splice(0)) callback();
    }, DRAIN_POLL_INTERVAL_MS);
  }

  /** Sends the last messages. */
  end(): void {
    this.#flush();
    this.socket = undefined;
    realTime.clearTimeout(this.#pollTimer);
  }
}
