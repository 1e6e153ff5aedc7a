/**
 * Reads single messages of a remote stream: one that may lie beyond the link of a leaf node. A server closes that link,
 * for all its clients, at a message over its `max_payload`. JetStream's answers ignore the limit, and `STREAM.MSG.GET`
 * sends a message in base64, a third longer. A consumer delivers it as it was published.
 *
 * @module
 */
import { formatTime } from "../../../platform/time/clock.ts";
import { NoLeaderError } from "../cluster.ts";
import { DeliverPolicy, type ServerInfo, type StoredMsg, type StreamInfo } from "../library.ts";
import { readMessage } from "../message.ts";
import { addReader } from "./consumers.ts";
import type { Stream } from "./stream.ts";

/** The share of `max_payload` up to which a message fits into an answer of `STREAM.MSG.GET`, with the JSON around it. */
export const FETCHABLE_SHARE = 0.7;

/** Maximum time for the delivery, in milliseconds. */
const REQUEST_TIMEOUT_MS = 5000;

/** A message by its sequence, the first of a subject from a sequence on, or the last of a subject. */
type Query = { readonly seq?: number; readonly next_by_subj?: string; readonly last_by_subj?: string };

/** Whether a stream may lie beyond a link. No server reports that, so any other domain or cluster counts. */
export function isRemoteStream(server: ServerInfo | undefined, { cluster, ...stream }: StreamInfo): boolean {
  // The client's types lack the domains.
  const readDomain = (info: object) => "domain" in info ? info.domain : undefined;
  if (server?.jetstream !== true || readDomain(server) !== readDomain(stream)) return true;
  return Boolean(cluster?.name) && cluster?.name !== server.cluster;
}

/**
 * Returns one message, by a consumer of its own; `null` if there is none.
 *
 * @throws {Error} If a request fails. A {@linkcode NoLeaderError} means that another attempt may succeed.
 */
export async function pullMessage(stream: Stream, query: Query): Promise<StoredMsg | null> {
  const { seq = 0, next_by_subj: next, last_by_subj: last } = query;
  const { connection, manager } = stream;
  const subject = last ?? next ?? ">";
  const config = {
    ...stream.createConsumerConfig({ after: Math.max(0, seq - 1) }, subject === ">" ? [] : [subject]),
    ...last !== undefined && { deliver_policy: DeliverPolicy.Last, opt_start_seq: undefined },
  };
  const followers = stream.isReplicated ? (await stream.fetchInfo()).cluster?.replicas : undefined;
  const { name, cluster } = await addReader(stream, () => config);
  try {
    // The consumer may run on a follower, which must have all that the leader had.
    if (followers?.some(({ name, current }) => name === cluster?.leader && !current)) throw new NoLeaderError();
    const response = await connection.nats.request(
      `${manager.getOptions().apiPrefix}.CONSUMER.MSG.NEXT.${stream.name}.${name}`,
      JSON.stringify({ batch: 1, no_wait: true }),
      { timeout: REQUEST_TIMEOUT_MS, noMux: true },
    );
    const message = readMessage(stream, response);
    if (message === undefined && response.headers?.code !== 404) throw new NoLeaderError();
    if (message === undefined || ((last ?? next) === undefined && message.sequence !== seq)) return null;
    return {
      subject: response.subject,
      seq: message.sequence,
      timestamp: formatTime(BigInt(message.storedAt)),
      data: response.data,
      lines: message.lines,
      string: () => response.string(),
    };
  } finally {
    stream.removeConsumer(name);
  }
}
