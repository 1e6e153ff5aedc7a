/**
 * The ceilings on the memory that all clients of a server take together. `memory_budget.ts` enforces them.
 *
 * A hub should fit in 512 MB when any one of them is reached. It takes 100 MB by itself, and a counted byte costs
 * several, with its copies and the garbage that V8 has yet to collect.
 *
 * @module
 */

const MIB = 1024 * 1024;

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
  /** Long packets that MQTT clients have yet to read, each a copy, and the events that their sessions hold. */
  mqttSending: { total: 48 * MIB, minItems: 48 },
  /** Long events that MQTT subscriptions hold until their clients can take them. One that they share counts once. */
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
  /** Number of topic filters of connected MQTT clients. In a directory, each takes up to 15 KB. */
  mqttFilters: { total: 7500, minItems: 7 },
  /** Number of sessions and subscriptions of offline MQTT clients. */
  mqttOfflineItems: { total: 25_000 },
} satisfies Record<string, Ceiling>;

/**
 * Returns a ceiling.
 *
 * @param itemLimit the configured limit of one message, queue or client, in the unit of the ceiling
 */
export function getCeiling(name: keyof typeof CEILINGS, itemLimit = 0): number {
  const { total, minItems = 1 }: Ceiling = CEILINGS[name];
  return Math.max(total, minItems * itemLimit);
}

/** Returns a ceiling on what each connection needs some of. It rises with a limit of connections above the default. */
export function scaleCeiling(name: keyof typeof CEILINGS, maxConnections: number, itemLimit = 0): number {
  return getCeiling(name, itemLimit) * Math.max(1, maxConnections / getCeiling("connections"));
}
