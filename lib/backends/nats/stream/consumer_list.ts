/**
 * Lists the consumers of a stream that need not be open, as for the check of its format.
 *
 * @module
 */
import type { ConsumerInfo, JetStreamManager } from "../library.ts";

/** Fetches the settings and the state of each consumer of a stream. */
export async function fetchConsumers(manager: JetStreamManager, streamName: string): Promise<ConsumerInfo[]> {
  // NATS 2.9 lists a consumer that is being deleted as `null`.
  const consumers = await Array.fromAsync<ConsumerInfo | null>(manager.consumers.list(streamName));
  return consumers.filter((consumer) => consumer !== null);
}
