/**
 * The ceilings on the memory that all clients of a server take together. `memory_budget.ts` enforces them.
 *
 * All of them follow one number, the memory of the process. The table is for 512 MB: a hub should fit in that when any
 * one of them is reached. A counted byte costs several, with its copies and the garbage that V8 has yet to collect.
 *
 * Such a hub peaks at 600 MB if a thousand MQTT or 9P clients stall in replays of 1 MB events. On NATS, each client
 * that stalls in a read of the latest events can hold a few megabytes.
 *
 * @module
 */
import { loadBuiltinModule } from "./node.ts";
import { hasPermission } from "./system.ts";
import { throttleLog } from "./throttle_log.ts";

const MIB = 1024 * 1024;

/** The memory that the table is for. Less does not lower a ceiling. */
const TABLE_BYTES = 512 * MIB;

/** The part of the memory that a hub takes by itself. */
const BASE_BYTES = 160 * MIB;

/** The most memory that counts: the size of the executable's heap. */
const MAX_BYTES = 4096 * MIB;

const MAX_SCALE = (MAX_BYTES - BASE_BYTES) / (TABLE_BYTES - BASE_BYTES);

/** A ceiling that rises with the limit of a single message, queue or client. */
interface Ceiling {
  /** The ceiling with the default limits. */
  readonly total: number;
  /** Number of the largest messages, queues or clients that must fit in any case. */
  readonly minItems?: number;
}

/** The ceilings in bytes, unless they count something else. Each protocol that a hub serves has its own budgets. */
const CEILINGS = {
  /** Default number of connections. Besides what the budgets count, each takes 30 KB, or 200 KB if it stalls. */
  connections: { total: 1500 },
  /** Default number of connections of 9P. */
  ninepConnections: { total: 1000 },
  /** Messages, bodies and lines that are partly received. */
  receiving: { total: 48 * MIB, minItems: 16 },
  /** Partly received packets of MQTT clients before their login. They count apart, so they disconnect no others. */
  receivingBeforeLogin: { total: 16 * MIB },
  /** Complete messages that wait for the server or the bus. */
  inbound: { total: 64 * MIB, minItems: 16 },
  /** MQTT packets that are partly received, and as much for those that wait. Each leaves several copies as garbage. */
  mqttInbound: { total: 24 * MIB, minItems: 16 },
  /** Frames that are queued for slow WebSocket clients. */
  sendQueues: { total: 64 * MIB, minItems: 4 },
  /** Long frames and bodies that clients have yet to read. One that they share counts once. */
  sending: { total: 48 * MIB, minItems: 48 },
  /** Long packets that MQTT clients have yet to read, and the events of their sessions. A payload counts once. */
  mqttSending: { total: 48 * MIB, minItems: 48 },
  /** Long stored events that wait until MQTT clients can take them. */
  mqttWaiting: { total: 32 * MIB, minItems: 32 },
  /** Short frames that sockets have yet to send. */
  socketBuffers: { total: 8 * MIB },
  /** Live events that a bus queues for its subscribers. */
  liveEvents: { total: 64 * MIB, minItems: 4 },
  /** Stored events that replays have read ahead of their subscribers. Pages of history have as much. */
  replayPages: { total: 48 * MIB },
  /** Data that the open files of 9P keep for their next reads. One event can take 60 MiB as JSON. */
  ninepFiles: { total: 64 * MIB },
  /** The fids, filters and unanswered requests of 9P. */
  ninepState: { total: 80 * MIB },
  /** Number of replays of WebSockets beyond which each connection runs one at a time. */
  concurrentReplays: { total: 64 },
  /** The open requests of WebSockets, such as replays and workers, with the events that they hold for slow clients. */
  requests: { total: 96 * MIB, minItems: 96 },
  /** Number of ids that WebSockets remember, so as not to send an event twice. Each takes about 100 bytes. */
  sentIds: { total: 100_000 },
  /** Number of filters of WebSockets, and of HTTP streams. Each takes up to a kilobyte. */
  filters: { total: 200_000, minItems: 20 },
  /** Number of topic filters of connected MQTT clients. Each takes about a kilobyte. */
  mqttFilters: { total: 75_000, minItems: 7 },
  /** Number of shared subscriptions of MQTT sessions. Each can have a feed and a replay of its own. */
  mqttSharedFilters: { total: 7500 },
  /** Number of sessions and subscriptions of offline MQTT clients. */
  mqttOfflineItems: { total: 25_000 },
} satisfies Record<string, Ceiling>;

/** The factor of the table in this thread; `undefined` until a server starts. */
let scale: number | undefined;

/**
 * Sizes the ceilings of this thread. Each server calls it first.
 *
 * @param memoryBytes the memory of the process `@default` that of an earlier call, or else {@linkcode detectMemory}
 */
export function sizeCeilings(memoryBytes?: number): void {
  if (memoryBytes === undefined && scale !== undefined) return;
  scale = Math.max(1, (Math.min(MAX_BYTES, memoryBytes ?? detectMemory()) - BASE_BYTES) / (TABLE_BYTES - BASE_BYTES));
}

/**
 * Returns the limit of the process's cgroup, or else half of the machine's memory, up to the size of V8's heap. Where
 * Deno would have to ask the user, and in a browser, it returns the memory of the table.
 */
export function detectMemory(): number {
  const { process } = globalThis;
  if (process?.constrainedMemory === undefined || !hasPermission("sys", "systemMemoryInfo")) return TABLE_BYTES;
  const machineBytes = loadBuiltinModule<typeof import("node:os")>("node:os").totalmem();
  // Without a limit, a runtime reports 0 or a huge number.
  const cgroupBytes = process.constrainedMemory() || Infinity;
  const heapBytes = loadBuiltinModule<typeof import("node:v8")>("node:v8").getHeapStatistics().heap_size_limit;
  return Math.min(cgroupBytes < machineBytes ? cgroupBytes : Math.floor(machineBytes / 2), heapBytes);
}

/**
 * Returns a ceiling.
 *
 * @param itemLimit the configured limit of one message, queue or client, in the unit of the ceiling
 */
export function getCeiling(name: keyof typeof CEILINGS, itemLimit = 0): number {
  const { total, minItems = 1 }: Ceiling = CEILINGS[name];
  return Math.max(scaleByMemory(total), minItems * itemLimit);
}

/** Converts an amount for 512 MB to the memory of this process. */
export function scaleByMemory(amount: number): number {
  return Math.floor((scale ?? 1) * amount);
}

/** Returns the remedy for a ceiling, for the log. */
export function adviseMoreMemory(): string {
  return scale === MAX_SCALE ? "--memory is at its maximum; for more, run several servers" : "for more, raise --memory";
}

/**
 * Returns a function that logs, at most once a minute, that a ceiling has cost a client something.
 *
 * @param subject what the ceiling counts, such as `partly received messages`
 */
export function createCeilingWarning(subject: string, log: (message: string) => void = () => {}): () => void {
  const logThrottled = throttleLog(log);
  return () => logThrottled(subject, `the memory for ${subject} is full; ${adviseMoreMemory()}`);
}
