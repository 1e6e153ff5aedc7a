/**
 * Keeps sessions and wills in a store, which decides when they end and when they are due. If the bus is that store, the
 * server has only the sessions of its connected clients in memory. A sleeping client may then return to any server.
 *
 * Otherwise, the store is a database in memory, and the sessions themselves wait in {@linkcode OfflineSessions}.
 *
 * @module
 */
import { MemoryDatabase } from "../../backends/store/memory_database.ts";
import { SESSION_SCHEMA } from "../../backends/store/session_tables.ts";
import { StoredSessions } from "../../backends/store/stored_sessions.ts";
import type {
  DueWill,
  SessionName,
  SessionRequest,
  SessionServer,
  SessionStore,
  StoredSession,
} from "../../core/bus/session_store.ts";
import { isTurnOver, waitForTurn } from "../../platform/async/fair_share.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import { adviseMoreMemory, getCeiling } from "../../platform/runtime/memory_ceilings.ts";
import { MqttError, Reason } from "../../protocols/mqtt/reason.ts";
import type { Visitor } from "../auth/visitor.ts";
import type { ClientHost } from "./connected_client.ts";
import { measureSession, OfflineSessions } from "./offline_sessions.ts";
import { formatSessionName, MqttSession } from "./session.ts";
import { SessionLease, type SessionOwner } from "./session_lease.ts";
import { SessionProducer } from "./session_producer.ts";
import { SessionSaver } from "./session_saver.ts";
import { restoreSession, type SessionState } from "./session_state.ts";
import { publishWill, toStoredWill, type Will } from "./will.ts";

/** Maximum number of stored sessions of a user without limits. On a server without tokens, all clients are one user. */
const MAX_SESSIONS = 100_000;

/** Time for which a login outlasts the delay of its will, in milliseconds. The delay begins once the session is saved. */
const LOGIN_GRACE_MS = 60_000;

/** The request of a CONNECT for its session. */
export interface OpenRequest extends SessionName {
  readonly owner: SessionOwner;
  readonly isClean: boolean;
  /** Whether the server has made up the client identifier. */
  readonly isAssigned: boolean;
  /** How long the session outlasts its connection, in milliseconds. */
  readonly lifetimeMs: number;
  readonly will?: Will | undefined;
  /** The limits of a restricted user. */
  readonly limits?: Visitor["user"];
}

/** The session of a connection. */
export interface OpenedSession {
  readonly session: MqttSession;
  /** Whether it has existed before. */
  readonly isPresent: boolean;
  /** Missing if the store knows nothing of the connection. */
  readonly lease?: SessionLease;
  /** Whether the store has only the name of the connection, so that its end need not wait for the disk. */
  readonly isBrief: boolean;
}

/** The parts of a server whose bus stores no sessions. */
interface PrivateStore {
  readonly database: MemoryDatabase;
  readonly sessions: SessionStore;
  readonly offline: OfflineSessions;
}

/** The sessions of one server, between their connections. */
export class SessionKeeper {
  readonly #host: ClientHost;
  readonly #store: SessionServer;
  readonly #private: PrivateStore | undefined;
  readonly #saver: SessionSaver;
  /** The leases of the open connections, by their ids. */
  readonly #leases = new Map<string, SessionLease>();
  /** The closed connections whose end the store lacks, by the names of their sessions. */
  readonly #unreleased = new Map<string, SessionLease>();
  /**
   * The logins of the wills that wait, by the names of their sessions. The bus stores no token, so after a restart the
   * permissions of the CONNECT apply.
   */
  readonly #logins = new Map<
    string,
    { readonly lease: string; readonly logIn: Will["logIn"]; readonly dueAt: number }
  >();
  #ticking: Promise<void> | undefined;

  private constructor(host: ClientHost, store: SessionServer, privateStore?: PrivateStore) {
    this.#host = host;
    this.#store = store;
    this.#private = privateStore;
    this.#saver = new SessionSaver(store, host.shares);
    if (privateStore === undefined) host.shares.storage = this.#saver;
  }

  /**
   * Begins to keep sessions, in the bus if it can store them.
   *
   * @throws {BusError} If the bus is unreachable.
   */
  static async start(host: ClientHost): Promise<SessionKeeper> {
    const store = await host.bus.sessions?.addServer().catch((error) => {
      if (!(error instanceof BusError) || error.code === "unavailable" || error.code === "closed") throw error;
      host.log(`MQTT sessions end when this server stops: ${error.message}`);
    });
    if (store) return new SessionKeeper(host, store);
    const database = new MemoryDatabase(SESSION_SCHEMA);
    const sessions = new StoredSessions(database);
    return new SessionKeeper(host, await sessions.addServer(), { database, sessions, offline: new OfflineSessions() });
  }

  /** Returns the session of a client. It first publishes the client's last will, unless that can be called off. */
  async open(request: OpenRequest): Promise<OpenedSession> {
    const { user, client, isClean, lifetimeMs, will, limits } = request;
    const isBrief = lifetimeMs === 0 && will === undefined;
    if (isBrief && request.isAssigned) return { session: new MqttSession(), isPresent: false, isBrief };
    const unreleased = this.#unreleased.get(formatSessionName(request));
    if (unreleased !== undefined) await this.#saver.saveSession(unreleased);
    const ids = { user, client, lease: crypto.randomUUID() };
    // In memory, the oldest sessions make room, since no operator can delete them.
    const maxSessions = this.#private ? Infinity : limits?.maxSessions ?? MAX_SESSIONS;
    const offline = this.#private?.offline.take(ids);
    const storeRequest = { ...ids, isClean, lifetimeMs, will: will && toStoredWill(will), maxSessions };
    const stored = await this.#openInStore(storeRequest).catch((error) => {
      if (offline !== undefined) this.#private?.offline.add(offline);
      throw error;
    });
    if (stored === "full") throw limits?.recordFullSessions() ?? createFullError();
    this.#logins.delete(formatSessionName(ids));
    const isPresent = stored !== "new" && (this.#private === undefined || offline !== undefined);
    if (!isPresent) offline?.session.end();
    const session = isPresent && offline?.session || new MqttSession();
    session.lifetimeMs = lifetimeMs;
    const lease = new SessionLease(ids, session, request.owner, this.#saver);
    this.#leases.set(ids.lease, lease);
    const opened = { session, isPresent, lease, isBrief: isBrief && !isPresent };
    if (this.#private !== undefined) return opened;
    if (stored !== "new" && stored.state !== undefined) {
      const state: SessionState = JSON.parse(stored.state);
      lease.producer = new SessionProducer(state.producer);
      await restoreSession(session, state, stored.subscriptions, this.#host, client).catch(async (error) => {
        await this.release(opened);
        throw error;
      });
    }
    if (isPresent || lifetimeMs > 0) session.storage = lease;
    session.holdShares();
    return opened;
  }

  async #openInStore(request: SessionRequest): Promise<StoredSession | "new" | "full"> {
    for (;;) {
      const result = await this.#store.open(request);
      if (typeof result === "string" || "state" in result) return result;
      if (await this.#settleWill(result)) continue;
      const message = "cannot publish the last will of this client now; connect again later";
      throw new MqttError(Reason.serverUnavailable, message);
    }
  }

  /**
   * Takes a session whose connection has closed. Never rejects.
   *
   * @param will the will to publish after its delay, or when the session ends, unless the client resumes the session
   */
  async release(opened: OpenedSession, will?: Will): Promise<void> {
    const { session, lease } = opened;
    // After the release, no lease would cover their last states.
    if (!lease?.isLost) { for (const share of session.holdShares()) this.#saver.includeShare(share); }
    if (lease !== undefined) await this.#releaseLease(lease, opened, will).catch(this.#warn);
    if (lease !== undefined && this.#private !== undefined && session.lifetimeMs > 0) {
      this.#private.offline.add({ ...lease.ids, session, size: measureSession(session, will?.bytes) });
      const full = `ended the session of an offline client: offline sessions are at their limit; ${adviseMoreMemory()}`;
      if (await this.#endOfflineSessions(getCeiling("mqttOfflineItems")) > 0) this.#host.warn("sessions", full);
      return;
    }
    for (const filter of session.subscriptions.keys()) {
      if (isTurnOver()) await waitForTurn();
      session.unsubscribe(filter);
    }
    session.end();
  }

  async #releaseLease(lease: SessionLease, { session, isBrief }: OpenedSession, will?: Will): Promise<void> {
    const { ids } = lease;
    const name = formatSessionName(ids);
    const release = { lifetimeMs: session.lifetimeMs, will: will && toStoredWill(will, session) };
    const delayMs = Math.min(will?.delayMs ?? 0, session.lifetimeMs);
    this.#leases.delete(ids.lease);
    if (will !== undefined) {
      this.#logins.set(name, { lease: ids.lease, logIn: will.logIn, dueAt: Date.now() + delayMs });
    }
    // The bus remembers a producer only for a while, so save whether it has the last messages.
    if (session.storage !== undefined) await Promise.allSettled(session.awaitingPubrel.publishing.values());
    lease.end(release);
    if (isBrief) return this.#saver.markChanged(lease);
    this.#unreleased.set(name, lease);
    await this.#saver.saveSession(lease);
    this.#unreleased.delete(name);
    if (release.will !== undefined && delayMs === 0 && !lease.isLost) {
      await this.#settleWill({ ...ids, event: release.will.event });
    }
  }

  /** Ends the sessions in memory that exceed a size, and returns their number. The next sweep finds their wills. */
  async #endOfflineSessions(maxSize: number): Promise<number> {
    const excess = this.#private?.offline.takeExcess(maxSize) ?? [];
    for (const { session } of excess) session.end();
    await Promise.all(excess.map((name) => this.#private?.sessions.delete(name)));
    return excess.length;
  }

  /** Saves the progress, publishes the wills that are due, and closes the connections that are lost. Never rejects. */
  tick(): Promise<void> {
    return this.#ticking ??= this.#saveAndSweep().then(() => {}, this.#warn).finally(() => this.#ticking = undefined);
  }

  /** Returns whether it has settled a will. */
  async #saveAndSweep(): Promise<boolean> {
    await this.#saver.saveProgress().catch(this.#warn);
    for (const [name, { isReleased }] of this.#unreleased) if (isReleased) this.#unreleased.delete(name);
    const now = Date.now();
    const { wills, expired, lost } = await this.#store.sweep();
    for (const lease of lost) this.#leases.get(lease)?.lose();
    for (const name of expired) this.#private?.offline.take(name, name.lease)?.session.end();
    const settled = await Promise.all(wills.map((will) => this.#settleWill(will)));
    if (wills.length === 0 && this.#unreleased.size === 0) {
      for (const [name, { dueAt }] of this.#logins) if (dueAt < now - LOGIN_GRACE_MS) this.#logins.delete(name);
    }
    return settled.includes(true);
  }

  /** Stops, once all connections have closed. The sessions in memory end, so their wills are published. */
  async close(): Promise<void> {
    if (this.#private !== undefined) {
      await this.#ticking;
      await this.#endOfflineSessions(0);
      while (await this.#saveAndSweep().catch(this.#warn));
    }
    await this.#saver.saveProgress().catch(this.#warn);
    await this.#store[Symbol.asyncDispose]();
    await this.#ticking;
    this.#private?.database.close();
  }

  /** Publishes a will and deletes it. Returns `false` after a fault that may pass: it then stays for the next sweep. */
  async #settleWill(will: DueWill): Promise<boolean> {
    const login = this.#logins.get(formatSessionName(will));
    if (!await publishWill(this.#host, will, login?.lease === will.lease ? login.logIn : undefined)) return false;
    await this.#store.deleteWill(will);
    return true;
  }

  readonly #warn = (error: unknown): void => this.#host.warn("sessions", errorMessage(error));
}

function createFullError(): MqttError {
  return new MqttError(
    Reason.quotaExceeded,
    `cannot keep a session: this user has ${MAX_SESSIONS} already; connect with a clean session, ` +
      "or ask the operator to free some with ollie sessions delete",
  );
}
