/**
 * Which events of a bus a client asks its hub for, as members of a `__subscribe`: where the subscriptions begin, and
 * where they end.
 *
 * @module
 */
import type { SubscribeOptions } from "../../bus/bus.ts";
import { millisecondsOf, timeAt } from "../../bus/event/time.ts";

/** How far the clock of a publisher may be ahead of the hub's, in milliseconds, for `until: "now"` after a reconnect. */
const CLOCK_SKEW_MS = 5000;

/** The member of a `__subscribe` that selects the first event. */
export type Beginning =
  | { readonly replay: "all" | "latest" | "retained" | number }
  | { readonly since: string }
  | { readonly after: string };

/** The part of a bus that a client subscribes to. */
export class ReplayRange {
  readonly #from: NonNullable<SubscribeOptions["from"]>;
  readonly #until: SubscribeOptions["until"];
  /** When the first replay began, for `until: "now"`: by the clock of the hub and by that of this process. */
  #began: { readonly time: string; readonly at: number } | undefined;

  /** @param options as {@linkcode SubscribeOptions} has them */
  constructor({ from = "now", until }: Pick<SubscribeOptions, "from" | "until">) {
    this.#from = from;
    this.#until = until;
  }

  /** Whether the subscriptions begin now and do not end. */
  get isLive(): boolean {
    return this.#from === "now" && this.#until === undefined;
  }

  /** Where a filter begins that has no position yet. */
  get beginning(): Beginning {
    const from = this.#from;
    if (from === "now") return { replay: 0 };
    if (from === "start") return { replay: "all" };
    if (from === "latest" || from === "retained") return { replay: from };
    return "last" in from ? { replay: from.last } : from;
  }

  /**
   * Returns the `until` of a `__subscribe`.
   *
   * @param now when the client sends it, in milliseconds since this process began
   * @returns `undefined` if the subscriptions do not end
   */
  until(now = performance.now()): string | undefined {
    if (typeof this.#until === "object") return this.#until.before;
    const began = this.#from === "retained" ? undefined : this.#began;
    if (this.#until === undefined || began === undefined || now - began.at < CLOCK_SKEW_MS) return this.#until;
    // After a reconnect, "now" would be a later moment. A client that reads more slowly than events come would never
    // reach it.
    return timeAt(millisecondsOf(began.time) + CLOCK_SKEW_MS);
  }

  /** Records when a replay began, by the clock of the hub. */
  began(time: string): void {
    this.#began ??= { time, at: performance.now() };
  }
}
