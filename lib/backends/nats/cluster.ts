/**
 * Distinguishes the responses of a healthy JetStream cluster from those of a node that is cut off from its peers.
 *
 * @see https://docs.nats.io/running-a-nats-service/configuration/clustering/jetstream_clustering
 * @module
 */
import { errors, JetStreamApiError, type PeerInfo, type StreamInfo } from "./library.ts";

/**
 * Time for which a follower's last answer confirms its leader, in nanoseconds. Heartbeats come each second, and an
 * election begins after four at the earliest. A deposed leader itself takes up to twenty seconds to notice.
 */
const LEADER_LEASE_NS = 3e9;

/** JetStream's error code for a stream that needs more nodes than are available. */
export const TOO_FEW_NODES = 10_005;
/** JetStream's error code for a cluster without a leader. */
export const CLUSTER_UNAVAILABLE = 10_008;
/** JetStream's error code for a stream whose nodes are all offline. */
export const STREAM_OFFLINE = 10_118;

/** `REASON; REMEDY` for a cluster that does not answer. */
export const NO_LEADER_REASON = "no leader of JetStream answers; check that most nodes run and reach each other";

/** The error for a request that no leader has answered. The answer of another node may be stale. */
export class NoLeaderError extends Error {
  override message = NO_LEADER_REASON;
}

/** @throws {Error} If the state of a stream is not from a leader that a quorum has recently confirmed. */
export function checkLeader({ cluster }: StreamInfo): void {
  if (cluster?.replicas === undefined) return;
  const { leader, replicas: followers } = cluster;
  const confirmed = followers.filter(isResponsive);
  const hasQuorum = confirmed.length + 1 > (followers.length + 1) / 2;
  if (!leader || !hasQuorum) throw new NoLeaderError();
}

/** Whether a follower has recently answered its leader. */
export function isResponsive({ active, current }: PeerInfo): boolean {
  // `active` is 0 for a follower that has never answered.
  return active === 0 ? current : active < LEADER_LEASE_NS;
}

/** Whether a request may succeed at another node, or after an election. */
export function isUnavailable(error: unknown): boolean {
  if (error instanceof JetStreamApiError) {
    return [TOO_FEW_NODES, CLUSTER_UNAVAILABLE, STREAM_OFFLINE].includes(error.code);
  }
  // The client reports a lost connection without a cause.
  if (error instanceof errors.RequestError) return error.cause === undefined;
  return error instanceof NoLeaderError || error instanceof errors.TimeoutError;
}

/** Whether no node listens for a request. Only a running leader listens for acknowledgements. */
export function hasNoResponders(error: unknown): boolean {
  return error instanceof errors.NoRespondersError || (error instanceof Error && hasNoResponders(error.cause));
}
