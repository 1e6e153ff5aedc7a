/**
 * Reference-counted server subscriptions of a bus without a stream. Each has a name, such as a subject
 * of NATS or a channel of Redis. The bus subscribes to a name once, however many readers use it.
 *
 * @module
 */
import type { Timer } from "../../time/clock.ts";

/**
 * How long the bus keeps a name after its last reader has left, in milliseconds. Clients that reconnect want the same
 * names again.
 */
const UNUSED_MS = 10_000;

/** Maximum number of such names. Each answer to a request has a name that is used once. */
const MAX_UNUSED = 1000;

/** Time until a busy backend is asked again to drop a name, in milliseconds. */
const BUSY_MS = 10;

/** The state of the server subscription to one name. */
export interface Wanted {
  /** Number of its readers; 0 while it waits to be dropped. */
  readers: number;
  /** Resolves when the server sends its events, and rejects if the server refuses it; `undefined` once they come. */
  started: Promise<void> | undefined;
  /** The error with which the server has refused it; `undefined` if it has not. */
  refusal: unknown;
}

/**
 * The subscriptions at one server, by name.
 *
 * @typeParam Entry the backend's state for a name
 */
export abstract class Interest<Entry extends Wanted> {
  /** The names with an active or pending subscription. */
  protected readonly wanted = new Map<string, Entry>();
  readonly #unusedMs: number;
  /** The names without readers, each with the time to drop it. The next one comes first. */
  readonly #unused = new Map<string, number>();
  #timer: Timer | undefined;

  /** @param unusedMs how long to keep a name without readers, in milliseconds */
  constructor(unusedMs = UNUSED_MS) {
    this.#unusedMs = unusedMs;
  }

  /**
   * Adds a reader of a name.
   *
   * @returns resolves when no event that is published from then on can be missed, or when the connection is lost;
   * `undefined` if that is so already
   * @throws {BusError} If the server refuses it.
   */
  want(name: string): Promise<void> | undefined {
    const wanted = this.wanted.get(name) ?? this.#add(name);
    this.#unused.delete(name);
    wanted.readers++;
    return wanted.started;
  }

  /** Removes a reader of a name. */
  unwant(name: string): void {
    const wanted = this.wanted.get(name);
    if (wanted === undefined || --wanted.readers > 0) return;
    // Do not cache a refusal: the permissions may change.
    if (wanted.refusal !== undefined) return this.dropUnused(name);
    this.keep(name);
    const [oldest] = this.#unused.keys();
    if (this.#unused.size > MAX_UNUSED && !this.isBusy) this.dropUnused(oldest);
  }

  /** Stops the expiry timer. */
  end(): void {
    clearTimeout(this.#timer);
  }

  /** Subscribes to a name. */
  protected abstract add(name: string): Entry;

  /** Drops a name without readers, by {@linkcode forget}, or keeps it for a while by {@linkcode keep}. */
  protected abstract dropUnused(name: string): void;

  /** Whether the backend is too busy to unsubscribe now. */
  protected get isBusy(): boolean {
    return false;
  }

  /** Starts or restarts the expiry time of an unused name. */
  protected keep(name: string): void {
    this.#unused.delete(name);
    this.#unused.set(name, performance.now() + this.#unusedMs);
    this.#timer ??= setTimeout(this.#dropOld, this.#unusedMs);
  }

  /** Removes and returns the entry of a name. */
  protected forget(name: string): Entry | undefined {
    const wanted = this.wanted.get(name);
    this.wanted.delete(name);
    this.#unused.delete(name);
    return wanted;
  }

  #add(name: string): Entry {
    const wanted = this.add(name);
    this.wanted.set(name, wanted);
    wanted.started?.then(() => wanted.started = undefined, (error) => wanted.refusal = error);
    return wanted;
  }

  readonly #dropOld = () => {
    for (const [name, due] of this.#unused) {
      const rest = this.isBusy ? BUSY_MS : due - performance.now();
      if (rest > 0) {
        this.#timer = setTimeout(this.#dropOld, rest);
        return;
      }
      this.dropUnused(name);
    }
    this.#timer = undefined;
  };
}
