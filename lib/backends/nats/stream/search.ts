/**
 * Finds the stream that stores the subjects of a bus. NATS lets no two streams store the same subject, so at most one
 * has them all.
 *
 * @module
 */
import { BusError } from "../../../platform/errors/bus_error.ts";
import { hasNoResponders, isUnavailable, NO_LEADER_REASON } from "../cluster.ts";
import { classifyNatsError, describeNatsError, isForbidden, isJetStreamDisabled } from "../error_reason.ts";
import {
  type ApiError,
  errors,
  JetStreamApiError,
  type NatsConnection,
  RetentionPolicy,
  type StreamConfig,
} from "../library.ts";
import type { ServerConnection } from "../server_connection.ts";
import { coversSubject } from "../subject.ts";
import { isStreamNotFound, requestStreamInfo } from "./stream.ts";

/** Maximum time for an answer of JetStream, in milliseconds. */
const REQUEST_TIMEOUT_MS = 5000;
/**
 * Maximum time for an answer of JetStream if the server itself has none, in milliseconds. Another server of its network
 * may have it. If none has, the server reports that at once, unless a client has subscribed to all subjects.
 */
const REMOTE_REQUEST_TIMEOUT_MS = 1000;

/** Why a bus has no stream. */
export interface NoStream {
  /** The cause. `"taken"` means that streams which the bus cannot use store its subjects. */
  readonly kind: "unnamed" | "missing" | "taken" | "forbidden" | "disabled";
  /** `REASON; REMEDY`, for an error. */
  readonly explanation: string;
}

/** Returns the name for a new stream of a prefix. That is the name of a directory, and a word of subjects. */
export function toDefaultStreamName(prefix: string): string {
  return prefix.replace(/[.\\]/g, "_");
}

/**
 * Finds the stream that stores the subjects of a prefix.
 *
 * @returns the name of the stream, or why there is none
 * @throws {BusError} If the server has JetStream, but cannot answer now. A publisher must not mistake that for a bus
 * without acknowledgements.
 */
export async function findStreamName(connection: ServerConnection, prefix: string): Promise<string | NoStream> {
  const { hasJetStream, address } = connection;
  const subject = `${prefix}.>`;
  const missing: NoStream = {
    kind: "missing",
    explanation: `no stream stores ${subject}; create one with --create-stream`,
  };
  try {
    const names = await connection.requestJetStream((nats) => listStreams(nats, subject));
    if (names.length === 0) return missing;
    if (names.length > 1) {
      const [first, second] = names.map((name) => JSON.stringify(name));
      return describeConflict(
        `the streams ${first} and ${second} each store only a part of ${subject}`,
        "of one of them",
      );
    }
    const { config } = await connection.requestJetStream((nats) => requestStreamInfo(nats, names[0]));
    return checkStreamUsable(config, subject);
  } catch (error) {
    if (isStreamNotFound(error)) return missing;
    if (isForbidden(error)) {
      return {
        kind: "forbidden",
        explanation:
          `this user may not ask for the stream (${describeNatsError(error)}); permit that, or name the stream ` +
          "with --stream",
      };
    }
    if (
      hasNoResponders(error) || isJetStreamDisabled(error) || (!hasJetStream && error instanceof errors.TimeoutError)
    ) {
      return {
        kind: "disabled",
        explanation:
          "the server has no JetStream for this user; start it with -js, and add --create-stream for a new bus",
      };
    }
    const explanation = connection.isClustered && isUnavailable(error)
      ? NO_LEADER_REASON
      : `${describeNatsError(error)}; retry when JetStream is available`;
    throw new BusError(classifyNatsError(error), `cannot find out whether a stream stores ${address}: ${explanation}`, {
      cause: error,
    });
  }
}

/**
 * Returns the names of the streams that store some of these subjects. The client's own request would leave a
 * subscription behind, which counts against the limit of a bus without a stream.
 */
async function listStreams(nats: NatsConnection, subject: string): Promise<readonly string[]> {
  const timeout = nats.info?.jetstream ? REQUEST_TIMEOUT_MS : REMOTE_REQUEST_TIMEOUT_MS;
  const response = await nats.request("$JS.API.STREAM.NAMES", JSON.stringify({ subject }), { noMux: true, timeout });
  const { streams, error } = response.json<{ streams?: string[] | null; error?: ApiError }>();
  if (error !== undefined) throw new JetStreamApiError(error);
  return streams ?? [];
}

/** Returns the name of a stream that stores some subjects of a bus, or why the bus cannot use it. */
function checkStreamUsable({ name, subjects, retention, no_ack }: StreamConfig, subject: string): string | NoStream {
  const stream = `the stream ${JSON.stringify(name)}`;
  if (!subjects.some((stored) => coversSubject(stored, subject))) {
    return describeConflict(
      `${stream} stores only a part of ${subject}, with ${subjects.join(" and ")}`,
      "of that part",
    );
  }
  if (retention === RetentionPolicy.Workqueue) {
    return describeConflict(`${stream} is a work queue, which allows only one reader`, "of another stream");
  }
  return no_ack ? describeConflict(`${stream} acknowledges no events`, "of another stream") : name;
}

function describeConflict(reason: string, prefixHint: string): NoStream {
  return { kind: "taken", explanation: `${reason}; use the prefix ${prefixHint}, or a new one with --create-stream` };
}
