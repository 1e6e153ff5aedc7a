/**
 * The events of a Redis stream that are to become jobs of a work group. The position is the id of the last event that
 * is a job already.
 *
 * @module
 */
import type { SubscribeOptions, Subscription } from "../../../bus/bus.ts";
import { GapError } from "../../../bus/errors.ts";
import type { EventHead } from "../../../bus/event/event.ts";
import { REJECT, warn } from "../../../bus/subscription/subscription.ts";
import type { WorkOptions } from "../../../bus/work.ts";
import { EventBatches } from "../../../work/event_batches.ts";
import type { EventFeed } from "../../../work/group_store.ts";
import { BEFORE_FIRST, timeOfId } from "../stream/id.ts";

/**
 * Returns the name of a job: the id and the topic of its event. So a group can handle the events of each topic in order
 * without reading them.
 */
export function jobName({ id, topic }: Pick<EventHead, "id" | "topic">): string {
  return `${id} ${topic}`;
}

/** Returns the id of a job's event. */
export function idOfJob(name: string): string {
  return name.slice(0, name.indexOf(" "));
}

/** Returns what the name of a job says of its event. */
export function headOfJob(name: string): EventHead {
  const id = idOfJob(name);
  return { id, time: timeOfId(id), topic: name.slice(id.length + 1) };
}

/** The events after a position. */
export class RedisEventFeed implements EventFeed {
  readonly ready: Promise<void>;
  readonly #subscription: Subscription;
  readonly #batches: EventBatches;
  #last = BEFORE_FIRST;

  /**
   * Subscribes.
   *
   * @param subscribe subscribes to the events of the group
   * @param position the stored position; empty in a new group
   * @param from where a new group begins
   */
  constructor(
    subscribe: (options: SubscribeOptions) => Subscription,
    position: string,
    from: WorkOptions["from"] = "start",
  ) {
    const start = position === "" ? from : { after: position };
    this.#subscription = subscribe({ from: start, resumable: true, ...REJECT });
    this.#batches = new EventBatches(this.#subscription);
    this.ready = this.#subscription.ready.then(() => {
      this.#last = this.#subscription.position ?? BEFORE_FIRST;
    });
  }

  async next(max: number): Promise<readonly string[] | undefined> {
    const names: string[] = [];
    for (;;) {
      try {
        const count = await this.#batches.next(max, (event) => {
          this.#last = event.id;
          names.push(jobName(event));
        });
        return count === 0 ? undefined : names;
      } catch (error) {
        if (!(error instanceof GapError)) throw error;
        warn(error);
        if (names.length > 0) return names;
      }
    }
  }

  position(): string {
    return this.#last;
  }

  async stop(): Promise<void> {
    await this.#subscription.return();
  }

  /** Holds nothing but the subscription. */
  close(): void {}
}
