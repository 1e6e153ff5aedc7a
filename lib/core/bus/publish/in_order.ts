/**
 * Publishes a series of events, such as the lines of a file. They share their syncs where the bus allows that.
 *
 * @module
 */
import type { Published, Publisher, PublishOptions } from "../bus.ts";

/** Maximum number of events in flight. */
const MAX_IN_FLIGHT = 256;

/** The options of an event, and how it was submitted. */
export interface QueueOptions extends PublishOptions {
  /** Whether it must fail if an earlier event with this flag fails while it waits. `@default {false}` */
  readonly isChained?: boolean;
}

/** An event of a series. */
export interface SeriesEvent extends PublishOptions {
  readonly topic: string;
  readonly payload: Uint8Array | string;
}

/**
 * Publishes events in order, and yields their results. It stops at the first error, and publishes no later event.
 *
 * @param events may throw, which counts as an error of the next event
 */
export async function* publishInOrder(
  publisher: Pick<Publisher, "publish" | "enqueue">,
  events: Iterable<SeriesEvent>,
): AsyncGenerator<Published> {
  const inFlight: Promise<Published>[] = [];
  const series = {};
  try {
    for (const { topic, payload, ...options } of events) {
      // A delayed event is stored apart from the others, so its failure would not stop them.
      if (publisher.enqueue === undefined || (options.due ?? options.cron) !== undefined) {
        yield* inFlight.splice(0);
        yield await publisher.publish(topic, payload, options);
        continue;
      }
      const publishing = publisher.enqueue(topic, payload, options, series);
      // Only the first error is awaited.
      publishing.catch(() => {});
      // Await the whole batch: a sliding window could add an event after an unreported failure.
      if (inFlight.push(publishing) === MAX_IN_FLIGHT) yield* inFlight.splice(0);
    }
  } finally {
    yield* inFlight;
  }
}
