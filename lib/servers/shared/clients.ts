/**
 * The list of clients and the counters that all servers of a bus share, for `GET /connections` and `GET /metrics`. Each
 * interface has a {@linkcode Traffic}, and each connection or request a {@linkcode ClientRecord}.
 *
 * A client that polls, or that connects for each event, is rarely connected when an operator looks. So it stays in the
 * list for a while, and its connections share one line.
 *
 * @module
 */
import type { BatchEvent, PublishResult, RawBus } from "../../core/bus/bus.ts";
import type { RawEvent } from "../../core/event/event.ts";
import { measurePayload } from "../../core/event/payload.ts";
import { formatEpochMs, parseEpochMs, realTime } from "../../platform/time/clock.ts";
import { LatencyHistogram } from "./latency_histogram.ts";

/**
 * Limits for the listed filters of a connection: their number, and their characters. One filter can have a thousand
 * characters.
 */
const MAX_LISTED_FILTERS = 100;
const MAX_LISTED_CHARACTERS = 2000;

/** How long a client that polls or has published stays in the list after its connection, in milliseconds. */
const IDLE_MS = 10_000;

/** Maximum number of idle clients of an interface. */
const MAX_IDLE_CLIENTS = 10_000;

/** The protocol that a client speaks. `http` covers event streams, long polls, workers and publishers. */
export type InterfaceName = "websocket" | "http" | "9p" | "mqtt" | "ntfy";

export const INTERFACE_NAMES: readonly InterfaceName[] = ["websocket", "http", "9p", "mqtt", "ntfy"];

/** The state of one client. */
export interface ConnectionStatus {
  /** Id of the connection, unique until the process restarts. For MQTT, it ends with the client identifier. */
  readonly id: string;
  /** The protocol that the client speaks. */
  readonly interface: InterfaceName;
  /** The name that belongs to the client's token, if it has one. */
  readonly name: string | undefined;
  /** The IP address of the client, if it is known. Only clients that may do everything are shown those of others. */
  readonly address?: string | undefined;
  /** When the client connected: ISO 8601, UTC. */
  readonly since: string;
  /** Whether the client is connected or polls. Otherwise it is a publisher that has left in the last ten seconds. */
  readonly connected: boolean;
  /** The client's subscriptions: the first hundred filters, and fewer if they are long. */
  readonly filters: readonly string[];
  /** The work groups that the client works in. */
  readonly groups: readonly string[];
  /** Number of events that the client has published. */
  readonly published: number;
  /** Bytes of their payloads. */
  readonly publishedBytes: number;
  /** Number of its messages that the server has dropped, since MQTT 3.1.1 cannot report a refusal. */
  readonly dropped: number;
  /** The lag: the age of the oldest event that the client has yet to read, in milliseconds; 0 if there is none. */
  readonly behindMs: number;
  /** Bytes queued for the client, if its interface is `websocket`; otherwise 0. */
  readonly queuedBytes: number;
}

/** The reading side of a client. The list asks it on demand, so that delivery keeps no state for the list. */
export interface ClientReader extends Partial<Pick<ConnectionStatus, "groups" | "queuedBytes">> {
  /** The time of the oldest event that the client has yet to read. */
  readonly unreadTime: string | undefined;
  listFilters(): Iterable<string>;
}

/** The clients of one interface, and its counters. */
export class Traffic {
  readonly name: InterfaceName;
  /** The clients that have a connection or an open response. */
  readonly active: Set<ClientRecord> = new Set();
  lastClientNumber = 0;
  /** Events that clients have published. */
  published = 0;
  publishedBytes = 0;
  /** Refused messages of clients whose protocol cannot report a refusal. */
  dropped = 0;
  /** Times that a client has missed events, if its protocol cannot report that. */
  gaps = 0;
  /** Events sent, counted once for each client. */
  delivered = 0;
  deliveredBytes = 0;
  /** Clients that were disconnected because they read too slowly. */
  slowConsumers = 0;
  readonly latency: LatencyHistogram = new LatencyHistogram();
  /** The clients that may come back, in the order in which they expire. */
  readonly #idle = new Map<string, { readonly client: ClientRecord; readonly expiresAt: number }>();

  constructor(name: InterfaceName) {
    this.name = name;
  }

  /** Lists the active and the idle clients, in no particular order. */
  listClients(): ClientRecord[] {
    this.#expireIdle();
    return [...this.active, ...this.#idle.values().map(({ client }) => client)];
  }

  /** Counts the clients that are connected or poll. */
  countConnected(): number {
    return this.listClients().filter(({ isConnected }) => isConnected).length;
  }

  /** Keeps a client in the list for a while, in place of any other with its key. */
  addIdle(key: string, client: ClientRecord): void {
    this.#idle.delete(key);
    this.#idle.set(key, { client, expiresAt: realTime.now() + IDLE_MS });
  }

  /** Removes and returns the idle client with a key. */
  takeIdle(key: string): ClientRecord | undefined {
    this.#expireIdle();
    const idle = this.#idle.get(key);
    this.#idle.delete(key);
    return idle?.client;
  }

  #expireIdle(): void {
    for (const [key, { expiresAt }] of this.#idle) {
      if (expiresAt > realTime.now() && this.#idle.size <= MAX_IDLE_CLIENTS) return;
      this.#idle.delete(key);
    }
  }
}

const trafficByBus = new WeakMap<RawBus, readonly Traffic[]>();

/** Returns the traffic of each interface, summed over the servers that serve this instance of a bus. */
export function listTraffic(bus: RawBus): readonly Traffic[] {
  return trafficByBus.getOrInsertComputed(bus, () => INTERFACE_NAMES.map((name) => new Traffic(name)));
}

/** Returns one element of {@linkcode listTraffic}. */
export function getTraffic(bus: RawBus, name: InterfaceName): Traffic {
  return listTraffic(bus)[INTERFACE_NAMES.indexOf(name)];
}

/** The line of a connection or a request in the list of clients. It appears once the client opens it or publishes. */
export class ClientRecord {
  readonly traffic: Traffic;
  readonly address: string | undefined;
  /** The name of the client's user. */
  name: string | undefined;
  #number: number | undefined;
  #since = "";
  /** The name that the client has given itself. */
  #label = "";
  #reader: ClientReader | undefined;
  /** Identifies a client that polls from one request to the next. */
  #pollKey: string | undefined;
  /** Whether the client has tried to publish. An operator looks for it most when a full disk refuses its events. */
  #isPublisher = false;
  #published = 0;
  #publishedBytes = 0;
  #dropped = 0;

  constructor(traffic: Traffic, address?: string) {
    this.traffic = traffic;
    this.address = address;
  }

  /** The number in the client's id. A request that is never listed takes none. */
  get number(): number {
    return this.#number ??= ++this.traffic.lastClientNumber;
  }

  /** When the client was first listed: ISO 8601, UTC. */
  get since(): string {
    return this.#since;
  }

  get isConnected(): boolean {
    return this.#reader !== undefined;
  }

  /** The lag in milliseconds. It is never negative, although the clock of a publisher may be ahead. */
  get behindMs(): number {
    const time = this.#reader?.unreadTime;
    return time ? Math.max(0, Date.now() - parseEpochMs(time)) : 0;
  }

  /** Lists a connection until {@linkcode close}. */
  open(reader: ClientReader, label = ""): void {
    this.#number = this.number;
    this.#since ||= formatEpochMs(Date.now());
    this.#reader = reader;
    this.#label = label;
    this.traffic.active.add(this);
  }

  /** Lists a request that the client will repeat. It continues the line of the previous one. */
  openPoll(reader: ClientReader): void {
    this.#pollKey = JSON.stringify([this.name, this.address, truncateFilterList(reader.listFilters()), reader.groups]);
    const previous = this.traffic.takeIdle(this.#pollKey);
    if (previous !== undefined) [this.#number, this.#since] = [previous.#number, previous.#since];
    this.open(reader);
  }

  /** Records that the connection or the request has ended. */
  close(): void {
    if (this.#reader === undefined || !this.traffic.active.delete(this)) return;
    if (this.#pollKey !== undefined) {
      this.#reader = copyReader(this.#reader);
      return this.traffic.addIdle(this.#pollKey, this);
    }
    this.#reader = undefined;
    if (this.#isPublisher) {
      this.#renewIdlePublisher().#addPublished(this.#published, this.#publishedBytes, this.#dropped);
    }
  }

  /** Counts the events of a batch that the bus has taken. The client may have left meanwhile. */
  recordPublished(batch: readonly BatchEvent[], results: readonly PublishResult[]): void {
    const taken = batch.filter((_, index) => !(results[index] instanceof Error));
    const bytes = taken.reduce((sum, { payload }) => sum + measurePayload(payload), 0);
    this.traffic.published += taken.length;
    this.traffic.publishedBytes += bytes;
    const record = this.isConnected ? this : this.#renewIdlePublisher();
    record.#addPublished(taken.length, bytes);
  }

  /** Counts a message that the server has dropped. The client may have left meanwhile. */
  recordDropped(): void {
    this.traffic.dropped++;
    const record = this.isConnected ? this : this.#renewIdlePublisher();
    record.#addPublished(0, 0, 1);
  }

  #addPublished(events: number, bytes: number, dropped = 0): void {
    this.#isPublisher = true;
    this.#dropped += dropped;
    this.#published += events;
    this.#publishedBytes += bytes;
  }

  /** Returns the record that sums up the client's ended connections and requests, and keeps it in the list. */
  #renewIdlePublisher(): ClientRecord {
    const key = JSON.stringify([this.name, this.address, this.#label]);
    const idle = this.traffic.takeIdle(key) ?? new ClientRecord(this.traffic, this.address);
    idle.name = this.name;
    idle.#label = this.#label;
    idle.#number ??= this.number;
    idle.#since ||= this.#since || formatEpochMs(Date.now());
    this.traffic.addIdle(key, idle);
    return idle;
  }

  /** Counts events that were sent to the client together. */
  recordDelivery(events: number, bytes: number): void {
    this.traffic.delivered += events;
    this.traffic.deliveredBytes += bytes;
  }

  /** Records the latency of an event that was published at a time, and has now been sent. */
  recordLatency(time: string): void {
    this.traffic.latency.record(time, this.#since);
  }

  /** Counts one sent event. The latency of a linked event would include the delay of its link. */
  recordSentEvent({ payload, time, via }: RawEvent): void {
    this.recordDelivery(1, payload.length);
    if (via === undefined) this.recordLatency(time);
  }

  /** Counts that the server disconnects the client because it reads too slowly. */
  recordSlowConsumer(): void {
    this.traffic.slowConsumers++;
  }

  /** Returns the client as the list shows it. */
  toStatus(): ConnectionStatus {
    const prefix = this.traffic.name === "websocket" ? "" : `${this.traffic.name}-`;
    return {
      id: `${prefix}${this.number}${this.#label && `:${this.#label}`}`,
      interface: this.traffic.name,
      name: this.name,
      address: this.address,
      since: this.#since,
      connected: this.isConnected,
      filters: truncateFilterList(this.#reader?.listFilters() ?? []),
      groups: this.#reader?.groups ?? [],
      published: this.#published,
      publishedBytes: this.#publishedBytes,
      dropped: this.#dropped,
      behindMs: this.behindMs,
      queuedBytes: this.#reader?.queuedBytes ?? 0,
    };
  }
}

/** Copies the state of a reader, so that an idle client does not keep its request and its token in memory. */
function copyReader(reader: ClientReader): ClientReader {
  const filters = truncateFilterList(reader.listFilters());
  return { listFilters: () => filters, groups: reader.groups, unreadTime: reader.unreadTime };
}

/** Lists the first filters of a client, each once. */
export function truncateFilterList(filters: Iterable<string>): string[] {
  const listed = new Set<string>();
  let characters = 0;
  for (const filter of filters) {
    characters += filter.length;
    if (listed.size === MAX_LISTED_FILTERS || characters > MAX_LISTED_CHARACTERS) break;
    listed.add(filter);
  }
  return [...listed];
}
