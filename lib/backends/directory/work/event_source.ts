/**
 * The events of a directory that are to become jobs of a work group. The journal stores the position after them with
 * the jobs, so both belong together wherever a process is killed.
 *
 * @module
 */
import type { SubscribeOptions, Subscription } from "../../../bus/bus.ts";
import { GapError } from "../../../bus/errors.ts";
import { REJECT, warn } from "../../../bus/subscription/subscription.ts";
import type { WorkOptions } from "../../../bus/work.ts";
import { EventBatches } from "../../../work/event_batches.ts";
import type { EventFeed } from "../../../work/group_store.ts";

/** The events after a position, in the order of arrival. */
export class EventSource implements EventFeed {
  readonly ready: Promise<void>;
  readonly #subscription: Subscription;
  readonly #batches: EventBatches;
  /** The position after the last batch. The subscription may have returned an event of the next one. */
  #position: string;

  /**
   * Subscribes.
   *
   * @param subscribe subscribes to the events of the group, whose payloads are not needed
   * @param position the position in the journal; empty in a new group
   * @param from where a new group begins
   */
  constructor(
    subscribe: (options: SubscribeOptions) => Subscription,
    position: string,
    from: WorkOptions["from"] = "start",
  ) {
    this.#position = position;
    this.#subscription = subscribe({ from: position === "" ? from : { after: position }, resumable: true, ...REJECT });
    this.#batches = new EventBatches(this.#subscription);
    this.ready = this.#subscription.ready.then(() => this.#moveOn());
  }

  async next(max: number): Promise<readonly string[] | undefined> {
    const ids: string[] = [];
    try {
      const count = await this.#batches.next(max, ({ id }) => {
        ids.push(id);
        this.#moveOn();
      });
      return count === 0 ? undefined : ids;
    } catch (error) {
      if (!(error instanceof GapError)) throw error;
      warn(error);
      this.#moveOn();
      return ids;
    }
  }

  #moveOn(): void {
    this.#position = this.#subscription.position ?? this.#position;
  }

  position(): string {
    return this.#position;
  }

  async stop(): Promise<void> {
    await this.#subscription.return();
  }

  close(): void {}
}
