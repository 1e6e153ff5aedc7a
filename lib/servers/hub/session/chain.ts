/**
 * Publishes the events of a client that have `follows`, so that none is published after one that has failed.
 *
 * @module
 */
import type { Published, Publisher } from "../../../core/bus/bus.ts";
import { BusError } from "../../../platform/errors/bus_error.ts";

interface ChainedEvent {
  readonly ref: unknown;
  readonly result: Promise<Published>;
  readonly isEnqueued: boolean;
  /** The same object for all events of its chain. */
  readonly series: object;
}

/** The chained events of one connection. */
export class EventChain {
  readonly #bus: Publisher;
  /** The last event that got as far as the bus. One that was refused on its way never becomes the last. */
  #last: ChainedEvent | undefined;

  /** @param bus stores the events */
  constructor(bus: Publisher) {
    this.#bus = bus;
  }

  /**
   * Publishes an event, unless its predecessor fails.
   *
   * @param ref `ref` of the event
   * @param follows `ref` of its predecessor; `null` starts a chain
   */
  publish(ref: unknown, follows: number | null, ...event: Parameters<Publisher["publish"]>): Promise<Published> {
    const [topic, payload, options] = event;
    const fail = (): never => {
      throw new BusError("failed", `cannot publish ${JSON.stringify(topic)}: the event that it follows has failed`);
    };
    const previous = follows === null ? undefined : this.#last;
    if (follows !== null && previous?.ref !== follows) fail();

    // A delayed event is stored apart from the others, so its failure would not stop them.
    const mayEnqueue = (previous?.isEnqueued ?? true) && (options?.due ?? options?.cron) === undefined;
    const series = previous?.series ?? {};
    const enqueued = mayEnqueue ? this.#bus.enqueue?.(topic, payload, options, series) : undefined;
    const publish = () => this.#bus.publish(...event);
    const result = enqueued ?? previous?.result.then(publish, fail) ?? publish();
    this.#last = { ref, result, isEnqueued: enqueued !== undefined, series };
    result.catch(() => {
      if (this.#last?.series === series) this.#last = undefined;
    });
    return result;
  }
}
