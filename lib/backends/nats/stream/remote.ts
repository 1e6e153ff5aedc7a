/**
 * Reads single messages of a remote stream: one that may lie beyond the link of a leaf node. A server closes that link,
 * for all its clients, at a message over its `max_payload`. JetStream's answers ignore the limit, and `STREAM.MSG.GET`
 * sends a message in base64, a third longer. A consumer delivers it as it was published.
 *
 * @module
 */
import { formatTime } from "../../../platform/time/clock.ts";
import { NoLeaderError } from "../cluster.ts";
import { parseMessageHeaders } from "../headers.ts";
import {
  type ConsumerConfig,
  DeliverPolicy,
  JetStreamApiError,
  type JetStreamManager,
  type ServerInfo,
  type StoredMsg,
  type StreamInfo,
} from "../library.ts";
import type { ServerConnection } from "../server_connection.ts";
import { ConsumerLimitError, type ConsumerSlots, TOO_MANY_CONSUMERS } from "./consumer_slots.ts";

/** The share of `max_payload` up to which a message fits into an answer of `STREAM.MSG.GET`, with the JSON around it. */
export const FETCHABLE_SHARE = 0.7;

/** Maximum time for the delivery, in milliseconds. */
const REQUEST_TIMEOUT_MS = 5000;

/** The members of `Stream` that a read needs. */
interface RemoteStream {
  readonly name: string;
  readonly connection: ServerConnection;
  readonly manager: JetStreamManager;
  readonly isReplicated: boolean;
  readonly consumerSlots: ConsumerSlots;
  fetchInfo(): Promise<StreamInfo>;
  createConsumerConfig(
    start: { readonly after: number } | { readonly since: string },
    subjects: readonly string[],
  ): Partial<ConsumerConfig>;
  removeConsumer(name: string): void;
}

/** A message by its sequence, the first of a subject from a sequence or a time on, or the last of a subject. */
export interface Query {
  readonly seq?: number;
  readonly start_time?: string;
  readonly next_by_subj?: string;
  readonly last_by_subj?: string;
}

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
 * @throws {ConsumerLimitError} If the stream has no consumer left.
 * @throws {Error} If a request fails. A {@linkcode NoLeaderError} means that another attempt may succeed.
 */
export async function pullMessage(stream: RemoteStream, query: Query): Promise<StoredMsg | null> {
  const { seq = 0, start_time: since, next_by_subj: next, last_by_subj: last } = query;
  const { connection, manager } = stream;
  const subject = last ?? next ?? ">";
  const name = `ollie-${crypto.randomUUID()}`;
  const config = {
    name,
    ...stream.createConsumerConfig(
      since ? { since } : { after: Math.max(0, seq - 1) },
      subject === ">" ? [] : [subject],
    ),
    ...last !== undefined && { deliver_policy: DeliverPolicy.Last, opt_start_seq: undefined },
  };
  const followers = stream.isReplicated ? (await stream.fetchInfo()).cluster?.replicas : undefined;
  try {
    const { cluster } = await manager.consumers.add(stream.name, config);
    // The consumer may run on a follower, which must have all that the leader had.
    if (followers?.some(({ name, current }) => name === cluster?.leader && !current)) throw new NoLeaderError();
    const response = await connection.nats.request(
      `${manager.getOptions().apiPrefix}.CONSUMER.MSG.NEXT.${stream.name}.${name}`,
      JSON.stringify({ batch: 1, no_wait: true }),
      { timeout: REQUEST_TIMEOUT_MS, noMux: true },
    );
    if (!response.reply) {
      if (response.headers?.code === 404) return null;
      throw new NoLeaderError();
    }
    // The subject of the acknowledgement has two forms, which `readMessage` describes.
    const tokens = response.reply.split(".");
    const [sequence, , storedAt] = tokens.slice(tokens.length === 9 ? 5 : 7);
    if ((last ?? next) === undefined && Number(sequence) !== seq) return null;
    return {
      subject: response.subject,
      seq: Number(sequence),
      timestamp: formatTime(BigInt(storedAt)),
      data: response.data,
      lines: parseMessageHeaders(response),
      string: () => response.string(),
    };
  } catch (error) {
    if (!(error instanceof JetStreamApiError) || error.code !== TOO_MANY_CONSUMERS) throw error;
    stream.consumerSlots.revokeIdle();
    throw new ConsumerLimitError();
  } finally {
    stream.removeConsumer(name);
  }
}
