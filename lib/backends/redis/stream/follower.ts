/**
 * Receives the new events of a Redis stream for all subscriptions of a bus, on a connection of its own: the server
 * answers nothing else on it while it waits for an event. Filters are matched here, since Redis has none for streams.
 *
 * @module
 */
import type { GapError } from "../../../bus/errors.ts";
import { BusEvent } from "../../../bus/event/event.ts";
import { notifyInTurns } from "../../../internal/async/event_loop.ts";
import { withinLimit } from "../../../bus/event/payload.ts";
import { SharedReaders } from "../../../bus/subscription/shared_readers.ts";
import type { Arrival } from "../../../bus/subscription/subscription.ts";
import type { Entry } from "./entry.ts";
import type { RedisServer } from "../redis_server.ts";
import type { StreamKeys } from "./keys.ts";
import { positionAfterGap, StreamReader } from "./reader.ts";

/** A subscription that receives new events. */
export interface FollowerListener {
  /**
   * An event that matches has come, after the entry `previous`. `turn` resolves when the subscription may return it;
   * `undefined` means at once.
   */
  arrived(arrival: Arrival, id: string, previous: string, turn: Promise<void> | undefined): void;
  /**
   * Events were removed before they came. The follower had reached the entry `previous`. If the server has lost its
   * last entries, the follower has now gone back.
   */
  missed(gap: GapError, previous: string): void;
  /** No more events follow. */
  fail(error: unknown): void;
}

/** Follows a stream while it has listeners. */
export class StreamFollower {
  readonly #server: RedisServer;
  readonly #reader: StreamReader;
  readonly #onEnd: () => void;
  readonly #listeners = new SharedReaders<FollowerListener>();
  /** Resolves when no event that is published from then on can be missed. */
  readonly started: Promise<void>;
  #reached = "";
  #hasEnded = false;

  /**
   * @param server the server, for this follower alone
   * @param keys the stream
   * @param onEnd is called once when it has ended
   */
  constructor(server: RedisServer, keys: StreamKeys, onEnd: () => void) {
    this.#server = server;
    this.#reader = new StreamReader(this.#server, keys);
    this.#onEnd = onEnd;
    this.started = this.#start();
    this.started.then(() => this.#run()).catch((error) => this.#fail(error));
  }

  /** The entry up to which all events have come. */
  get reached(): string {
    return this.#reached;
  }

  /** Adds a listener for the events after {@linkcode reached}, which is valid once the follower has started. */
  add(listener: FollowerListener, filters: readonly string[]): void {
    this.#listeners.add(listener, filters);
  }

  /** Removes a listener. Without listeners, it ends. */
  leave(listener: FollowerListener, filters: readonly string[]): void {
    if (this.#listeners.delete(listener, filters) && this.#listeners.isEmpty) this.#end();
  }

  async #start(): Promise<void> {
    this.#reached = (await this.#reader.state(() => !this.#hasEnded)).last;
  }

  async #run(): Promise<void> {
    while (!this.#hasEnded) {
      const page = await this.#reader.read(this.#reached, { waits: true }, () => !this.#hasEnded);
      if (this.#hasEnded) return;
      const { entries, gap, after } = page;
      if (gap !== undefined) {
        const previous = this.#reached;
        this.#reached = positionAfterGap(gap, page);
        for (const listener of this.#listeners) listener.missed(gap, previous);
      }
      for (const entry of entries) {
        this.#deliver(entry);
        this.#reached = entry.id;
      }
      this.#reached = after;
    }
  }

  #deliver({ id, event }: Entry): void {
    if (event === undefined) return;
    const listeners = this.#listeners.match(event.topic);
    if (listeners.size === 0) return;
    // The subscribers may keep the event for long, and the chunk that it came in has many others.
    const own = new BusEvent({ ...event, payload: new Uint8Array(event.payload) });
    const arrival = withinLimit(this.#server.address.shown, own);
    notifyInTurns(listeners, (listener, turn) => listener.arrived(arrival, id, this.#reached, turn));
  }

  #fail(error: unknown): void {
    if (this.#hasEnded) return;
    for (const listener of this.#listeners) listener.fail(error);
    this.#end();
  }

  #end(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#server.close();
    this.#onEnd();
  }
}
