/**
 * The limits of a server, an account and a stream that a move must keep.
 *
 * @module
 */
import { BusError } from "../../../platform/errors/bus_error.ts";
import type { MoveSource } from "../../store/move/source.ts";
import { isForbidden } from "../error_reason.ts";
import { type JetStreamManager, RetentionPolicy, type StreamConfig, type StreamInfo } from "../library.ts";

/** The server's features, and the size of a message. */
export interface MessageLimits {
  /** Maximum bytes of a message with its headers. */
  readonly maxBytes: number;
  /** The release of the server, such as `2.12.1`, and its second number. */
  readonly version: string;
  readonly minorVersion: number;
}

/** The resources that a moved bus needs. */
export interface Demand {
  readonly events: number;
  /** An upper bound of the bytes in the stream of the bus. */
  readonly bytes: number;
  /** Number of events of the topic that has the most. */
  readonly maxEventsPerTopic: number;
  readonly groups: number;
}

/** Returns the error for a stream or a server that cannot take a bus. `reason` ends with a remedy. */
export function createUnfitError(address: string, reason: string): BusError {
  return new BusError("conflict", `cannot move a bus to ${address}: ${reason}`);
}

/** @throws {BusError} If a stream that an operator has created cannot be that of a moved bus. */
export function checkStreamSettings({ config }: StreamInfo, address: string): void {
  const refuse = (reason: string) =>
    createUnfitError(address, `the stream ${JSON.stringify(config.name)} ${reason}; name another one`);
  if (config.retention !== RetentionPolicy.Limits) throw refuse("removes each event that no consumer awaits");
  if (config.no_ack) throw refuse("acknowledges no events");
  if (config.deny_purge) throw refuse("denies purges, which an interrupted move needs");
}

/**
 * Reports the events that the limits of a stream would remove.
 *
 * @param others the share of the stream that other buses use
 * @throws {BusError} If the stream would refuse events, would remove those of other buses, or has too few consumers.
 */
export function checkStreamLimits(
  source: MoveSource,
  config: StreamConfig,
  others: Pick<StreamInfo["state"], "messages" | "bytes" | "consumer_count">,
  demand: Demand,
  address: string,
): void {
  const stream = `the stream ${JSON.stringify(config.name)}`;
  const limits = [
    ["max_msgs", others.messages + demand.events],
    ["max_bytes", others.bytes + demand.bytes],
    ["max_msgs_per_subject", demand.maxEventsPerTopic],
    ["max_consumers", others.consumer_count + demand.groups + 1],
  ] as const;
  for (const [name, needed] of limits) {
    if (config[name] <= 0 || needed <= config[name]) continue;
    const reason = `${stream} has a ${name} of ${formatCount(config[name])}`;
    const removesOldest = name === "max_msgs_per_subject"
      ? !config.discard_new_per_subject
      : name !== "max_consumers" && config.discard === "old" && others.messages === 0;
    if (removesOldest) source.reportLoss(`the oldest events, also those of unfinished jobs: ${reason}`);
    else throw createUnfitError(address, `${reason}, and needs ${formatCount(needed)}; raise that limit`);
  }
}

/**
 * Checks the limits of the user's account, if the user may read them.
 *
 * @param streams the number of streams to create
 * @throws {BusError} If the bus does not fit.
 */
export async function checkAccountLimits(
  manager: JetStreamManager,
  { bytes, groups, streams, replicas }: Demand & { readonly streams: number; readonly replicas: number },
  address: string,
): Promise<void> {
  const account = await manager.getAccountInfo().catch((error) => {
    if (!isForbidden(error)) throw error;
  });
  if (!account) return;
  // An account has limits either for each number of replicas, or for the bytes of all replicas together.
  const tier = Object.entries(account.tiers ?? {}).find(([name]) => name === `R${replicas}`)?.[1];
  const { limits, ...used } = tier ?? account;
  if (limits.max_bytes_required) {
    throw createUnfitError(address, "its account requires max_bytes, which the side streams lack; use another account");
  }
  const needs = [
    ["max_storage", used.storage + bytes * (tier === undefined ? replicas : 1)],
    ["max_streams", used.streams + streams],
    ["max_consumers", groups + 1],
  ] as const;
  for (const [name, needed] of needs) {
    if (limits[name] <= 0 || needed <= limits[name]) continue;
    throw createUnfitError(
      address,
      `its account has a ${name} of ${formatCount(limits[name])}, and needs ${formatCount(needed)}; raise that limit`,
    );
  }
}

/** Formats a number for a message. */
export function formatCount(count: number): string {
  return count.toLocaleString("en");
}
