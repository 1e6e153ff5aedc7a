/**
 * Batches of events: their default implementation, and a series of any length, such as the lines of a file.
 *
 * @module
 */
import { isTimeSliceOver, yieldToEventLoop } from "../../../platform/async/event_loop.ts";
import { type BusError, createPublicError } from "../../../platform/errors/bus_error.ts";
import { toError } from "../../../platform/runtime/errors.ts";
import type {
  BatchEvent,
  BatchOptions,
  Published,
  Publisher,
  PublishResult,
  RawBus,
  RawPublishOptions,
} from "../bus.ts";

export type { BatchEvent, BatchOptions, PublishResult };

/** Maximum number of events that a server or a command puts into one batch. */
export const MAX_BATCH_SIZE = 256;

/** The options of an event, and how it was submitted. */
export interface QueueOptions extends RawPublishOptions {
  /** Whether the event must fail if an earlier event with this flag fails while it waits. `@default {false}` */
  readonly isChained?: boolean;
}

/** An event of a series. */
export interface SeriesEvent extends RawPublishOptions {
  readonly topic: string;
  readonly payload: Uint8Array | string;
}

/** Implements {@linkcode RawBus.publishBatch} for a backend whose writer collects single events by itself. */
export async function publishEach(
  publisher: Pick<Publisher, "publish" | "enqueue">,
  events: readonly BatchEvent[],
  { stopOnFailure = false }: BatchOptions = {},
): Promise<PublishResult[]> {
  const results: (PublishResult | Promise<PublishResult>)[] = [];
  const series = {};
  let hasFailed = false;
  const recordFailure = (error: unknown) => {
    hasFailed = stopOnFailure;
    return toError(error);
  };
  for (const [index, { topic, payload, options }] of events.entries()) {
    // A backend may store a delayed event apart from the others, so its failure would not stop them.
    const enqueue = stopOnFailure && (options?.due ?? options?.cron) === undefined ? publisher.enqueue : undefined;
    const mustWait = stopOnFailure && enqueue === undefined;
    // A full quota of keys does not break a chain, which has the events of other users. It stops only further new keys.
    const leavesQuota = options?.keyQuota === undefined && events[index - 1]?.options?.keyQuota !== undefined;
    if (stopOnFailure && leavesQuota) await Promise.all(results);
    if (mustWait) await results.at(-1);
    try {
      if (hasFailed) throw createSkippedError(topic);
      const publishing = enqueue?.call(publisher, topic, payload, options, series) ??
        publisher.publish(topic, payload, options);
      results.push(publishing.catch(recordFailure));
    } catch (error) {
      results.push(recordFailure(error));
    }
    if (!mustWait) continue;
    await results.at(-1);
    // A backend may block while it stores an event.
    if (isTimeSliceOver()) await yieldToEventLoop();
  }
  return await Promise.all(results);
}

/** Returns the error of an event that must not be published after one that has failed. */
export function createSkippedError(topic: string): BusError {
  return createPublicError(
    "failed",
    `cannot publish ${JSON.stringify(topic)}: an earlier event that must precede it has failed`,
  );
}

/** Returns the id and the time of a result, or throws its error. */
export function unwrapResult(result: PublishResult): Published {
  if (result instanceof Error) throw result;
  return result;
}

/**
 * Publishes events in order, and yields their results. It stops at the first error, and publishes no later event.
 *
 * @param events an iterable; if it throws, that counts as an error of the next event
 */
export async function* publishInOrder(
  publisher: Pick<RawBus, "publishBatch">,
  events: Iterable<SeriesEvent>,
): AsyncGenerator<Published> {
  const batch: BatchEvent[] = [];
  async function* flush(): AsyncGenerator<Published> {
    if (batch.length === 0) return;
    yield* (await publisher.publishBatch(batch.splice(0), { stopOnFailure: true })).values().map(unwrapResult);
  }
  try {
    for (const { topic, payload, ...options } of events) {
      if (batch.push({ topic, payload, options }) === MAX_BATCH_SIZE) yield* flush();
    }
  } finally {
    yield* flush();
  }
}
