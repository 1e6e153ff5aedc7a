/**
 * The responses of a server that stay open: event streams, and requests that wait for an event. The server limits their
 * number, and ends them when it closes.
 *
 * @module
 */
import type { Access } from "../auth/access.ts";
import type { ClientAccess } from "../auth/client_access.ts";
import type { BusEvent } from "../event/event.ts";
import { createDropLog, type DropLog } from "../network/drop_log.ts";
import {
  type ConnectionKind,
  type ConnectionStatus,
  listedFilters,
  type PresenceChange,
} from "../server/connection_status.ts";
import { FilterQuota, MAX_FILTERS, MOST_FILTERS } from "../server/filter_quota.ts";
import { LatencyHistogram } from "../server/latency_histogram.ts";
import { timeAt, type Timer } from "../time/clock.ts";

/** A response that stays open. */
export interface ActiveResponse {
  /** Age of the oldest event that the client has yet to be sent, in milliseconds. */
  readonly behindMs?: number;
  /**
   * Ends it.
   *
   * @param reason for the client, if there is one
   */
  end(reason?: string): void;
}

/** The client that a response is for. */
export interface Reader {
  /** Its request. */
  readonly request: Request;
  /** Permissions of the client; `undefined` allows everything. */
  readonly access: Access | undefined;
  /** Its IP address, if it is known. */
  readonly address?: string;
  /** How the client reads events. */
  readonly kind: Exclude<ConnectionKind, "websocket">;
  /** Which events it reads. */
  readonly filters: readonly string[];
  /** The work group that it works in. */
  readonly group?: string;
  /** Whether the client may still have the response after its permissions have changed to these. */
  readonly mayRead: (access: Access) => boolean;
}

/** The fields of a client that `GET /connections` reports. */
type ListedReader = Pick<Reader, "access" | "address" | "kind" | "filters" | "group">;

/** A client, with its response while one is open. */
interface Client {
  readonly id: string;
  readonly since: string;
  readonly reader: ListedReader;
  response: ActiveResponse | undefined;
  /** Number of filters of the response. */
  filters: number;
  /** Stops watching for permission changes. */
  stop: () => void;
  /** Grace timer between two polls. When it fires, the client counts as disconnected. */
  away: Timer | undefined;
}

/** How long a client that polls counts as connected after its last request, in milliseconds. */
const AWAY_MS = 10_000;

/** Maximum number of clients that are remembered between two requests. */
const MAX_AWAY = 10_000;

/** All open responses of one hub. */
export class ActiveResponses {
  /** Counters of the sent events, by how the clients read them. */
  readonly counters: Readonly<Record<Reader["kind"], ResponseCounters>> = {
    stream: new ResponseCounters(),
    poll: new ResponseCounters(),
    worker: new ResponseCounters(),
  };
  readonly #open = new Map<ActiveResponse, Client>();
  readonly #filters = new FilterQuota(
    MAX_FILTERS,
    () =>
      Array.from(
        this.#open,
        ([response, { filters }]) => ({ filters, dropFilters: () => this.#drop(response, MOST_FILTERS) }),
      ),
  );
  /** All clients, also those between two requests. */
  readonly #clients = new Set<Client>();
  /** Clients between two requests, by client key. */
  readonly #away = new Map<string, Client[]>();
  readonly #access: ClientAccess;
  readonly #admit: () => void;
  readonly #announce: (change: PresenceChange, connection: ConnectionStatus) => void;
  readonly #awayMs: number;
  readonly #logDrop: DropLog;
  #lastId = 0;
  #closed = false;

  /**
   * @param access reports permission changes
   * @param admit throws if there are as many connections as the hub accepts
   * @param announce reports that a client has joined or left
   * @param options `awayMs` is how long a client that polls counts as connected after its last request, in
   * milliseconds. `log` receives why a response was ended
   */
  constructor(
    access: ClientAccess,
    admit: () => void,
    announce: (change: PresenceChange, connection: ConnectionStatus) => void,
    { awayMs = AWAY_MS, log }: { readonly awayMs?: number; readonly log?: (message: string) => void } = {},
  ) {
    this.#logDrop = createDropLog(log);
    this.#access = access;
    this.#admit = admit;
    this.#announce = announce;
    this.#awayMs = awayMs;
  }

  /** Number of open responses. */
  get size(): number {
    return this.#open.size;
  }

  /** Number of clients. One that polls counts between two requests, too. */
  get clientCount(): number {
    return this.#clients.size;
  }

  /** The clients, as many as {@linkcode clientCount}. */
  get clients(): readonly ConnectionStatus[] {
    return Array.from(this.#clients, statusOf);
  }

  /** The number of clients, and what they were sent, by how they read events. */
  get stats(): readonly (readonly [kind: Reader["kind"], clients: number, sent: ResponseCounters])[] {
    const counts = { stream: 0, poll: 0, worker: 0 };
    for (const { reader } of this.#clients) counts[reader.kind]++;
    return (["stream", "poll", "worker"] as const).map((kind) => [kind, counts[kind], this.counters[kind]]);
  }

  /**
   * Opens a response, and ends it if the client loses the permission to read it. Call {@linkcode delete} once it has
   * ended.
   *
   * @param reader the client
   * @param open makes the response, if the hub accepts another one
   */
  add<Active extends ActiveResponse>(reader: Reader, open: () => Active): Active {
    this.#admit();
    this.#filters.add(reader.filters.length);
    const response = open();
    const client = this.#join(listed(reader), response);
    client.filters = reader.filters.length;
    client.stop = this.#access.keep(reader.request, (changed, reason = "the permissions of the token have changed") => {
      if (changed === undefined || !reader.mayRead(changed)) this.#drop(response, reason);
    });
    this.#open.set(response, client);
    return response;
  }

  #drop(response: ActiveResponse, reason: string): void {
    this.logDrop(response, reason);
    response.end(reason);
  }

  /** Logs why the server ends an open response. */
  logDrop(response: ActiveResponse, reason: string): void {
    const { access, address } = this.#open.get(response)?.reader ?? {};
    this.#logDrop({ name: access?.name, address }, reason);
  }

  /** Records that a response has ended. */
  delete(response: ActiveResponse): void {
    const client = this.#open.get(response);
    if (client === undefined) return;
    client.stop();
    this.#open.delete(response);
    // Release the request: it takes up to 64 KB, and thousands of clients may be idle.
    client.stop = () => {};
    client.response = undefined;
    const { size } = this.#clients;
    if (this.#closed || client.reader.kind === "stream" || size - this.#open.size > MAX_AWAY) {
      return this.#leave(client);
    }
    const key = keyOf(client.reader);
    const others = this.#away.get(key);
    if (others === undefined) this.#away.set(key, [client]);
    else others.push(client);
    client.away = setTimeout(() => {
      // All clients wait for the same time, so the first in the list is this one.
      this.#takeAway(key);
      this.#leave(client);
    }, this.#awayMs);
  }

  #leave(client: Client): void {
    this.#clients.delete(client);
    if (!this.#closed) this.#announce("left", statusOf(client));
  }

  /** Reuses an idle client with the same key, or registers a new one. */
  #join(reader: ListedReader, response: ActiveResponse): Client {
    const known = this.#takeAway(keyOf(reader));
    if (known !== undefined) {
      clearTimeout(known.away);
      known.response = response;
      return known;
    }
    const id = `http-${++this.#lastId}`;
    const client = { id, since: timeAt(Date.now()), reader, response, filters: 0, stop: () => {}, away: undefined };
    this.#clients.add(client);
    this.#announce("joined", statusOf(client));
    return client;
  }

  /** Removes and returns the client that has been idle longest under a key. */
  #takeAway(key: string): Client | undefined {
    const clients = this.#away.get(key);
    const first = clients?.shift();
    if (clients?.length === 0) this.#away.delete(key);
    return first;
  }

  /**
   * Waits for an event.
   *
   * @param reader the client
   * @param milliseconds maximum time to wait
   * @param find returns the event. Its signal is aborted after the maximum time, when the client disconnects or loses
   * its permission, and when the hub closes
   */
  async wait<Found extends BusEvent>(
    reader: Reader,
    milliseconds: number,
    find: (signal: AbortSignal) => Promise<Found | undefined>,
  ): Promise<Found | undefined> {
    const since = timeAt(Date.now());
    const waiting = new AbortController();
    const response = this.add(reader, () => ({ end: () => waiting.abort() }));
    const timer = setTimeout(() => response.end(), milliseconds);
    const { signal: gone } = reader.request;
    gone.addEventListener("abort", response.end);
    if (gone.aborted) response.end();
    try {
      const event = await find(waiting.signal);
      if (event !== undefined) this.counters[reader.kind].count(1, event.payload.length, event.time, since);
      return event;
    } finally {
      clearTimeout(timer);
      gone.removeEventListener("abort", response.end);
      this.delete(response);
    }
  }

  /** All open responses. */
  get all(): Iterable<ActiveResponse> {
    return this.#open.keys();
  }

  /** Ends all open responses. */
  endAll(): void {
    this.#closed = true;
    for (const response of this.#open.keys()) response.end();
    for (const { away } of this.#clients) clearTimeout(away);
  }
}

/** Returns a key that two clients share if their names, their addresses and their subscriptions are equal. */
function keyOf({ access, address, kind, filters, group }: ListedReader): string {
  return JSON.stringify([access?.name, address, kind, filters, group]);
}

function listed({ access, address, kind, filters, group }: Reader): ListedReader {
  return { access, address, kind, filters: listedFilters(filters), group };
}

function statusOf({ id, since, reader, response }: Client): ConnectionStatus {
  const { access, address, kind, filters, group } = reader;
  return {
    id,
    kind,
    name: access?.name,
    address,
    since,
    filters,
    groups: group === undefined ? [] : [group],
    behindMs: response?.behindMs ?? 0,
    queuedBytes: 0,
  };
}

/** Counters of the clients that read events by HTTP. */
export class ResponseCounters {
  /** Events sent, counted once for each client. */
  delivered = 0;
  /** Bytes of these events. */
  deliveredBytes = 0;
  /** Clients whose stream the hub ended because they did not read. */
  slowConsumers = 0;
  /** Delivery latency. */
  readonly lateness: LatencyHistogram = new LatencyHistogram();

  /**
   * Counts events that a client has been sent together.
   *
   * @param events number of events
   * @param bytes their length
   * @param time when the oldest was published, if that is known
   * @param since when the client connected
   */
  count(events: number, bytes: number, time: string | undefined, since: string): void {
    this.delivered += events;
    this.deliveredBytes += bytes;
    if (time !== undefined) this.lateness.record(time, since);
  }
}
