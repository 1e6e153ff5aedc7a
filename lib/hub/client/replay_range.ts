/**
 * Which events of a bus a client asks its hub for, as members of a `__subscribe`: where the subscriptions begin, and
 * where they end.
 *
 * @module
 */
import type { SubscribeOptions } from "../../bus/bus.ts";
import { SETTLING_MS } from "../../bus/position/position.ts";
import type { ReplayFrom } from "../../bus/position/resume_point.ts";
import { millisecondsOf, timeAt } from "../../bus/event/time.ts";

/** The part of a bus that a client subscribes to. */
export class ReplayRange {
  /** Where the subscriptions begin. */
  readonly from: NonNullable<SubscribeOptions["from"]>;
  readonly #until: SubscribeOptions["until"];
  /** When the hub listed the stored events, for `until: "now"`: by the clock of the bus and by that of this process. */
  #listed: { readonly time: string; readonly at: number } | undefined;

  /** @param options as {@linkcode SubscribeOptions} has them */
  constructor({ from = "now", until }: Pick<SubscribeOptions, "from" | "until">) {
    this.from = from;
    this.#until = until;
  }

  /** Whether the subscriptions begin now and do not end. */
  get isLive(): boolean {
    return this.from === "now" && this.#until === undefined;
  }

  /** The stored events to begin with; `undefined` if there are none, or a position says which. */
  get stored(): ReplayFrom | undefined {
    const { from } = this;
    if (from === "start") return { replay: "all" };
    if (from === "latest") return { replay: "latest" };
    if (typeof from === "string") return undefined;
    if ("last" in from) return { replay: from.last };
    return "since" in from ? { since: from.since } : undefined;
  }

  /**
   * Returns the `until` of a `__subscribe`.
   *
   * @param now when the client sends it, in milliseconds since this process began
   * @returns `undefined` if the subscriptions do not end
   */
  until(now = performance.now()): string | undefined {
    if (typeof this.#until === "object") return this.#until.before;
    const listed = this.#listed;
    if (this.#until === undefined || listed === undefined || now - listed.at < SETTLING_MS) return this.#until;
    // After a reconnect, "now" would be a later moment. A client that reads more slowly than events come would never
    // reach it.
    return timeAt(millisecondsOf(listed.time) + SETTLING_MS);
  }

  /** Records when the hub listed the stored events. */
  listed(time: string): void {
    this.#listed ??= { time, at: performance.now() };
  }
}
