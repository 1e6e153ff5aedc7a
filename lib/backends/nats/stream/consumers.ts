/**
 * Creates and lists the consumers of a stream. In a cluster, that takes the leader of the cluster's metadata, whose
 * election is separate from that of the stream's leader.
 *
 * @module
 */
import { waitAtMost } from "../../../platform/async/timers.ts";
import { warn } from "../../../platform/runtime/errors.ts";
import { realTime } from "../../../platform/time/clock.ts";
import { isResponsive } from "../cluster.ts";
import { type ApiError, type ConsumerConfig, type ConsumerInfo, JetStreamApiError } from "../library.ts";
import { CHEAP, REPEAT_INTERVAL_MS } from "../repeat_request.ts";
import { ConsumerLimitError, TOO_MANY_CONSUMERS } from "./consumer_slots.ts";
import type { Stream } from "./stream.ts";

/** Maximum time for an answer, in milliseconds. */
const REQUEST_TIMEOUT_MS = 5000;

/** Minimum time between two warnings that a stream has no consumer left, in milliseconds. */
const WARNING_INTERVAL_MS = 60_000;

/** When each stream's last such warning was logged. */
const warningTimes = new WeakMap<Stream, number>();

/**
 * Creates a consumer on one node, for one reader.
 *
 * A cluster may drop the request, or assign the consumer to a dead node. Only a new name gets a new node. But a server
 * may also need seconds to count the events, so silence alone is no reason for another attempt.
 *
 * @param configure returns the options of the consumer with a name. A further call means that the last name is given up
 * @throws {ConsumerLimitError} If the stream has no consumer left.
 * @throws {Error} If a request fails.
 */
export async function addReader(
  stream: Stream,
  configure: (name: string) => Partial<ConsumerConfig>,
): Promise<ConsumerInfo> {
  for (let patienceMs = REPEAT_INTERVAL_MS;; patienceMs *= 2) {
    const name = `ollie-${crypto.randomUUID()}`;
    const adding = stream.manager.consumers.add(stream.name, { ...configure(name), name });
    try {
      const losses = stream.connection.isClustered ? [waitForLoss(stream, name, adding, patienceMs)] : [];
      const info = await Promise.race([adding, ...losses]);
      if (info !== undefined) return info;
    } catch (error) {
      if (error instanceof JetStreamApiError && error.code === TOO_MANY_CONSUMERS) {
        stream.consumerSlots.revokeIdle();
        warnOfLimit(stream);
        throw new ConsumerLimitError();
      }
      // The consumer may exist after a timeout. A cluster even keeps one on a dead node until that returns.
      if (stream.connection.isConnected) stream.removeConsumer(name);
      throw error;
    }
    stream.removeConsumer(name);
  }
}

/** Logs why a reader waits. If work groups take all consumers, only an operator can end that wait. */
function warnOfLimit(stream: Stream): void {
  const now = realTime.now();
  if (now - (warningTimes.get(stream) ?? -Infinity) < WARNING_INTERVAL_MS) return;
  warningTimes.set(stream, now);
  warn({
    message: `the stream ${JSON.stringify(stream.name)} at ${stream.connection.address} has no consumer left, ` +
      "so a reader waits; if that lasts, raise max_consumers of the stream or the account, or the server's " +
      "default_max_consumers",
  });
}

/** Waits until the request for a consumer is answered, was dropped, or may have gone to a dead node. */
async function waitForLoss(
  stream: Stream,
  name: string,
  adding: Promise<unknown>,
  intervalMs: number,
): Promise<undefined> {
  let isAnswered = false;
  const answered = adding.then(() => isAnswered = true);
  for (;;) {
    await waitAtMost(intervalMs, answered);
    if (isAnswered || !(await listConsumerNames(stream)).includes(name)) return;
    const { cluster } = await stream.fetchInfo();
    if (cluster?.replicas?.some((replica) => !isResponsive(replica))) return;
  }
}

/**
 * Returns the names of a stream's consumers. The client's own list asks the leader of each consumer. It takes four
 * seconds if one is missing, and then leaves that consumer out.
 *
 * @throws {Error} If a request fails.
 */
export async function listConsumerNames({ connection, manager, name }: Stream): Promise<string[]> {
  const subject = `${manager.getOptions().apiPrefix}.CONSUMER.NAMES.${name}`;
  const names: string[] = [];
  const requestPage = async () => {
    const body = JSON.stringify({ offset: names.length });
    const response = await connection.nats.request(subject, body, { timeout: REQUEST_TIMEOUT_MS });
    const page = response.json<{ consumers?: string[] | null; total: number; error?: ApiError }>();
    if (page.error !== undefined) throw new JetStreamApiError(page.error);
    return page;
  };
  for (;;) {
    const { consumers, total } = await connection.request(requestPage, CHEAP);
    names.push(...consumers ?? []);
    if (!consumers?.length || names.length >= total) return names;
  }
}
