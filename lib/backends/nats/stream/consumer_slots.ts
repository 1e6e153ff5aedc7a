/**
 * Limits the consumers with which one process replays a stream. NATS allows a stream 1,000 consumers by default. Work
 * groups and other processes need theirs, also while thousands of a hub's clients catch up.
 *
 * @module
 */
import { Semaphore } from "../../../platform/async/semaphore.ts";
import { realTime, type Timer } from "../../../platform/time/clock.ts";

/** Maximum number of replays of a stream that have a consumer. */
const MAX_REPLAY_CONSUMERS = 128;

/** Interval between searches for idle holders while a replay waits for a slot, in milliseconds. */
const REVOKE_INTERVAL_MS = 25;

/** JetStream's error code for a stream that has as many consumers as it, its account or the server allows. */
export const TOO_MANY_CONSUMERS = 10_026;

/** The error for a stream that has no consumer left. Readers retry, since other readers end. */
export class ConsumerLimitError extends Error {
  override message = "it has no consumer left; raise max_consumers of the stream or the account";
}

/** A replay that keeps a consumer between its reads. */
export interface SlotHolder {
  /** Time without a read after which the holder loses its slot to a waiting replay, in milliseconds. */
  readonly graceMs: number;
  /** Removes the holder's consumer. */
  onRevoked(): void;
}

interface Slot {
  readonly free: () => void;
  /** When the last read ended, in milliseconds of `realTime`; infinite during a read. */
  idleSince: number;
}

/** The slots for the consumers of one stream's replays. */
export class ConsumerSlots {
  readonly #semaphore = new Semaphore(MAX_REPLAY_CONSUMERS);
  readonly #slots = new Map<SlotHolder, Slot>();
  #readCount = 0;
  #revokeTimer: Timer | undefined;

  /** Number of reads that run, or wait for a slot. */
  get readCount(): number {
    return this.#readCount;
  }

  /** Runs a read once its holder has a slot. The holder keeps that slot until it is released or revoked. */
  async run<Result>(holder: SlotHolder, read: () => Promise<Result>): Promise<Result> {
    this.#readCount++;
    const slot = this.#slots.get(holder) ?? await this.#acquire(holder);
    slot.idleSince = Infinity;
    try {
      return await read();
    } finally {
      slot.idleSince = realTime.now();
      this.#readCount--;
    }
  }

  /** Frees the slot of a holder, if it has one. */
  release(holder: SlotHolder): void {
    this.#slots.get(holder)?.free();
    this.#slots.delete(holder);
  }

  /** Revokes the slots of the holders that have not read within their grace periods. */
  revokeIdle(): void {
    const now = realTime.now();
    for (const [holder, { idleSince }] of this.#slots) {
      if (now - idleSince < holder.graceMs) continue;
      holder.onRevoked();
      this.release(holder);
    }
  }

  async #acquire(holder: SlotHolder): Promise<Slot> {
    const granted = Promise.withResolvers<Slot>();
    const hold = () => new Promise<void>((free) => granted.resolve({ free, idleSince: Infinity }));
    this.#semaphore.run(hold).then(() => this.#updateTimer());
    this.#updateTimer();
    const slot = await granted.promise;
    this.#slots.set(holder, slot);
    return slot;
  }

  /** Runs the timer only while a replay waits. Otherwise a slow reader may as well keep its consumer. */
  #updateTimer(): void {
    if (this.#semaphore.size > MAX_REPLAY_CONSUMERS) {
      this.#revokeTimer ??= realTime.setInterval(() => this.revokeIdle(), REVOKE_INTERVAL_MS);
    } else {
      realTime.clearInterval(this.#revokeTimer);
      this.#revokeTimer = undefined;
    }
  }
}
