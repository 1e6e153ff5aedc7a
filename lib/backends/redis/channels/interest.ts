/**
 * Reference-counted server subscriptions of a bus without a stream. Each has a name, such as a channel of Redis.
 * The bus subscribes to a name once, however many readers use it.
 *
 * @module
 */
import { BoundedMap } from "../../../platform/runtime/bounded_map.ts";
import { realTime, type Timer } from "../../../platform/time/clock.ts";

/**
 * How long the bus keeps a name after its last reader has left, in milliseconds. Clients that reconnect want the same
 * names again.
 */
const UNUSED_TTL_MS = 10_000;

/** Maximum number of names that are kept without readers. Each answer to a request has a name that is used once. */
const MAX_UNUSED_NAMES = 1000;

/** The state of the server subscription to one name. */
export interface InterestEntry {
  /** Number of readers of the name; 0 while it waits to be dropped. */
  refCount: number;
  /**
   * Resolves when the server sends the name's events, and rejects if it refuses the name; `undefined` once they arrive.
   */
  pendingStart: Promise<void> | undefined;
  /** The error with which the server has refused the subscription; `undefined` if it has not. */
  refusal: unknown;
}

/**
 * The subscriptions at one server, by name.
 *
 * @typeParam Entry the backend's state for a name
 */
export abstract class Interest<Entry extends InterestEntry> {
  /** The names with an active or pending subscription. */
  protected readonly entries = new Map<string, Entry>();
  readonly #unusedTtlMs: number;
  /** The names without readers, each with the time to drop it. The next one comes first. */
  readonly #unused = new BoundedMap<string, number>(MAX_UNUSED_NAMES, (name) => this.dropUnused(name));
  #timer: Timer | undefined;

  /** @param unusedMs how long to keep a name without readers, in milliseconds */
  constructor(unusedMs = UNUSED_TTL_MS) {
    this.#unusedTtlMs = unusedMs;
  }

  /**
   * Adds a reader of a name.
   *
   * @returns a promise that resolves when no later event can be missed, or when the connection is lost; `undefined` if
   *   that already holds
   * @throws {BusError} If the server refuses it.
   */
  acquire(name: string): Promise<void> | undefined {
    const entry = this.entries.get(name) ?? this.#add(name);
    this.#unused.delete(name);
    entry.refCount++;
    return entry.pendingStart;
  }

  /** Removes a reader of a name. */
  release(name: string): void {
    const entry = this.entries.get(name);
    if (entry === undefined || --entry.refCount > 0) return;
    // Do not cache a refusal: the permissions may change.
    if (entry.refusal !== undefined) return this.dropUnused(name);
    this.scheduleDrop(name);
  }

  /** Stops the expiry timer. */
  end(): void {
    realTime.clearTimeout(this.#timer);
  }

  /** Subscribes to a name. */
  protected abstract add(name: string): Entry;

  /** Drops a name without readers, by {@linkcode deleteEntry}, or keeps it for a while by {@linkcode scheduleDrop}. */
  protected abstract dropUnused(name: string): void;

  /** Starts or restarts the expiry time of an unused name. */
  protected scheduleDrop(name: string): void {
    this.#unused.set(name, realTime.now() + this.#unusedTtlMs);
    this.#timer ??= realTime.setTimeout(this.#dropExpired, this.#unusedTtlMs);
  }

  /** Removes and returns the entry of a name. */
  protected deleteEntry(name: string): Entry | undefined {
    const entry = this.entries.get(name);
    this.entries.delete(name);
    this.#unused.delete(name);
    return entry;
  }

  #add(name: string): Entry {
    const entry = this.add(name);
    this.entries.set(name, entry);
    entry.pendingStart?.then(() => entry.pendingStart = undefined, (error) => entry.refusal = error);
    return entry;
  }

  readonly #dropExpired = () => {
    for (const [name, expiresAt] of this.#unused) {
      const remainingMs = expiresAt - realTime.now();
      if (remainingMs > 0) {
        this.#timer = realTime.setTimeout(this.#dropExpired, remainingMs);
        return;
      }
      this.dropUnused(name);
    }
    this.#timer = undefined;
  };
}
