/**
 * The pace at which the workers of a process poll for the changes of other processes. New events need no poll.
 *
 * @module
 */
import { computePollDelayMs, sleep, Wakeup } from "../../../platform/async/timers.ts";

/** Time between two polls, in milliseconds. */
const POLL_INTERVAL_MS = { busy: 100, idle: 1000 } as const;

/** Number of polls at the short interval after the last activity. */
const BUSY_POLLS = 20;

/** Lets one loop poll often while its groups are busy, and rarely otherwise, since each poll wakes the CPU. */
export class PollPace {
  readonly #becameBusy = new Wakeup();
  #busyPolls = 0;

  /** Shortens the next waits, and also the current one. */
  markBusy(): void {
    if (this.#busyPolls === 0) this.#becameBusy.notify();
    this.#busyPolls = BUSY_POLLS;
  }

  /** Waits until the next poll is due, or the signal is aborted. */
  async wait(signal: AbortSignal): Promise<void> {
    if (this.#busyPolls === 0 && !signal.aborted) {
      const wake = () => this.#becameBusy.notify();
      signal.addEventListener("abort", wake);
      await this.#becameBusy.wait(computePollDelayMs(POLL_INTERVAL_MS.idle));
      signal.removeEventListener("abort", wake);
    }
    if (this.#busyPolls === 0) return;
    this.#busyPolls--;
    // Also after an interrupted wait: a poll at once would delay the job that has interrupted it.
    await sleep(POLL_INTERVAL_MS.busy, signal);
  }
}
