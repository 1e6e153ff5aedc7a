/**
 * The consumer group of one work group: its name and keys, and the commands that run scripts on it.
 *
 * @module
 */
import type { SubscribeOptions, Subscription } from "../../../bus/bus.ts";
import type { Argument, RedisServer } from "../redis_server.ts";
import type { StreamKeys } from "../stream/keys.ts";
import { GROUP_KEYS } from "./scripts.ts";

/** Prefix of the names of consumer groups that are work groups. Others may belong to other programs. */
export const NAME_PREFIX = "ollie:";

/** The parts of a bus that its groups use. */
export interface GroupBus {
  /** Connects the bus. */
  connect(): Promise<void>;
  readonly server: RedisServer;
  readonly keys: StreamKeys;
  /** Subscribes to events. */
  subscribe(filters: readonly string[], options: SubscribeOptions): Subscription;
}

/** A job, as the scripts store it. */
export interface JobRecord {
  readonly topic: string;
  /** Number of attempts that have failed. */
  readonly failures: number;
  /** Why the last one has failed. */
  readonly reason?: string;
}

/**
 * Returns the command that runs a script on a group.
 *
 * @param keys the keys of the bus
 * @param group name of the work group
 * @param script one of `scripts.ts`
 * @param request its argument
 */
export function scriptCommand(keys: StreamKeys, group: string, script: string, request: object): Argument[] {
  const all = [keys.stream, keys.latest, ...GROUP_KEYS.map((part) => keys.group(group, part))];
  // The JSON parser of Redis refuses half of a surrogate pair, with which a shortened reason may begin.
  const json = JSON.stringify(request, (_, value) => typeof value === "string" ? value.toWellFormed() : value);
  return ["EVAL", script, all.length, ...all, `${NAME_PREFIX}${group}`, json];
}

/** Returns a new name for the consumer of a worker. Several workers may have the same name. */
export function newConsumer(worker: string): string {
  return `${crypto.randomUUID()} ${worker}`;
}

/** Returns the name of the worker that a consumer stands for. */
export function workerOf(consumer: string): string {
  return consumer.slice(consumer.indexOf(" ") + 1);
}
