/**
 * How far the workers of a group have passed the events of other topics. A new filter begins there.
 *
 * JetStream applies a new subject from where the consumer has last searched, and it searches only while a request for
 * jobs waits. That point can be too early: it lags behind an idle worker, and a restart of the server resets it to the
 * last job, which may be weeks old. So the workers record their progress.
 *
 * @module
 */
import type { GroupContext } from "./delivered_job.ts";

/**
 * Records that a group has passed all stored events, unless some are waiting jobs. It never rejects: without the
 * record, a new filter only begins earlier.
 *
 * Call it after a worker has cancelled its requests. Asking for the consumer's state makes the server drop them at once.
 * Otherwise they last for another second, in which the server would skip the events of a later filter.
 */
export async function recordProgress({ consumer, records }: GroupContext): Promise<void> {
  const { stream, group } = consumer;
  // NATS 2.9 cannot add a filter.
  if (!stream.hasMinorVersion(10)) return;
  try {
    // The head comes first, since the group has not passed an event that arrives between the two requests.
    const { head } = await stream.fetchState();
    const info = await consumer.fetchInfo();
    if (info?.num_pending === 0) await records.writeProgress(group, head);
  } catch {
    // The worker reports an outage by itself.
  }
}
