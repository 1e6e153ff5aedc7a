/**
 * Replays events at the speed at which they happened, or a multiple of it.
 *
 * @module
 */
import { sleep } from "../../platform/async/timers.ts";
import { MAX_TIMER_MS, parseEpochMs } from "../../platform/time/clock.ts";
import { UsageError } from "../errors.ts";

/** When to print each event. */
export class ReplayPace {
  readonly #speed: number;
  /** The time of the first event, and when it was printed: milliseconds of two clocks. */
  #first: { readonly time: number; readonly printedAt: number } | undefined;

  /** @param speed how many times as fast as they happened */
  constructor(speed: number) {
    this.#speed = speed;
  }

  /**
   * Reads a pace.
   *
   * @param text For example, `10x` or `0.5x`, or `max`.
   * @param option the option, for the error
   * @returns `undefined` for `max`, which waits for no event
   * @throws {UsageError} If the text is not one.
   */
  static parse(text: string, option: string): ReplayPace | undefined {
    if (text === "max") return undefined;
    const speed = Number(/^(\d+(?:\.\d+)?|\.\d+)x?$/.exec(text)?.[1]);
    if (speed > 0 && speed < Infinity) return new ReplayPace(speed);
    throw new UsageError(`${option} takes a speed such as 1x, 10x or 0.5x, or max, not ${JSON.stringify(text)}`);
  }

  /**
   * Returns how long to wait before an event is printed. Each delay counts from the first event, so that small errors
   * do not add up.
   *
   * @param time the event's time
   * @returns milliseconds; 0 or less if the event is due, or has no time
   */
  computeDelay(time: string): number {
    const eventTimeMs = parseEpochMs(time);
    if (Number.isNaN(eventTimeMs)) return 0;
    this.#first ??= { time: eventTimeMs, printedAt: performance.now() };
    return this.#first.printedAt + (eventTimeMs - this.#first.time) / this.#speed - performance.now();
  }

  /**
   * Waits until an event is due.
   *
   * @param time the event's time
   * @param signal ends the wait at once
   */
  async waitUntilDue(time: string, signal: AbortSignal): Promise<void> {
    for (let delay; !signal.aborted && (delay = this.computeDelay(time)) > 0;) {
      await sleep(Math.min(delay, MAX_TIMER_MS), signal);
    }
  }
}
