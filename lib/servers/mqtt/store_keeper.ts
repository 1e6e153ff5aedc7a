/**
 * Keeps sessions and wills in the bus. The server has only those of its connected clients in memory, so a sleeping
 * client costs it nothing, and may return to any server of the bus.
 *
 * @module
 */
import type { BatchEvent } from "../../core/bus/bus.ts";
import type { DueWill, SessionServer, StoredWill } from "../../core/bus/sessions.ts";
import { PUBLISHED_BY } from "../../core/event/headers.ts";
import { isTurnOver, waitForTurn } from "../../platform/async/fair_share.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import { MqttError, Reason } from "../../protocols/mqtt/reason.ts";
import type { ClientHost } from "./connected_client.ts";
import { MqttSession } from "./session.ts";
import { SessionProducer } from "./session_producer.ts";
import { type SessionLease, SessionSaver } from "./session_saver.ts";
import { restoreSession, type SessionState } from "./session_state.ts";
import {
  formatSessionName,
  type OpenedSession,
  type OpenRequest,
  parseSessionName,
  type SessionKeeper,
} from "./sessions.ts";
import { publishWill, type Will } from "./will.ts";

/** Maximum number of stored sessions of a user without limits. On a server without tokens, all clients are one user. */
const MAX_SESSIONS = 100_000;

/** Time for which a login outlasts the delay of its will, in milliseconds. The delay begins once the session is saved. */
const LOGIN_GRACE_MS = 60_000;

/** The sessions of a server on a directory or a SQLite bus. */
export class StoreKeeper implements SessionKeeper {
  readonly #saver: SessionSaver;
  readonly #store: SessionServer;
  readonly #host: ClientHost;
  readonly #leases = new WeakMap<MqttSession, SessionLease>();
  /**
   * The logins of the wills that wait, by the names of their sessions. The bus stores no token, so after a restart the
   * permissions of the CONNECT apply.
   */
  readonly #logins = new Map<string, { readonly logIn: Will["logIn"]; readonly dueAt: number }>();
  #ticking: Promise<void> | undefined;

  constructor(store: SessionServer, host: ClientHost) {
    this.#store = store;
    this.#host = host;
    this.#saver = new SessionSaver(store, host.sharedFeeds);
    host.sharedFeeds.readPosition = (name) => this.#saver.saveProgress().then(() => store.readShare(name));
  }

  async open(name: string, { owner, isClean, lifetimeMs, will, user: limits }: OpenRequest): Promise<OpenedSession> {
    const { user, client } = parseSessionName(name);
    const ids = { user, client, lease: crypto.randomUUID() };
    const maxSessions = limits?.maxSessions ?? MAX_SESSIONS;
    const request = { ...ids, isClean, lifetimeMs, will: will && toStoredWill(will, user), maxSessions };
    if (this.#saver.unsaved.some((other) => other.user === user && other.client === client)) {
      await this.#saver.saveProgress();
    }
    const lastWill = await this.#store.findDueWill(request);
    if (lastWill !== undefined && !await this.#publishWill(lastWill)) {
      throw new MqttError(
        Reason.serverUnavailable,
        "cannot publish the last will of this client now; connect again later",
      );
    }
    this.#logins.delete(name);
    const stored = await this.#store.open(request);
    if (stored === "full") throw limits?.recordFullSessions() ?? createFullError();
    const isPresent = stored !== "new";
    const state: SessionState | undefined = isPresent && stored.state ? JSON.parse(stored.state) : undefined;
    const session = Object.assign(new MqttSession(), { lifetimeMs });
    const lease = {
      ...ids,
      owner,
      session,
      producer: new SessionProducer(state?.producer),
      changedFilters: new Set<string>(),
    };
    if (isPresent && state !== undefined) {
      await restoreSession(session, state, stored.subscriptions, this.#host, client).catch((error) => {
        session.end();
        throw error;
      });
    }
    if (isPresent || lifetimeMs > 0 || will !== undefined) this.#leases.set(session, lease);
    if (isPresent || lifetimeMs > 0) session.storage = this.#saver.createStorage(lease);
    return { session, isPresent };
  }

  async release(name: string, session: MqttSession, will?: Will): Promise<void> {
    const lease = this.#leases.get(session);
    const delayMs = Math.min(will?.delayMs ?? 0, session.lifetimeMs);
    if (will !== undefined) this.#logins.set(name, { logIn: will.logIn, dueAt: Date.now() + delayMs });
    if (lease !== undefined) await this.#releaseLease(lease, will).catch(this.#warn);
    session.storage = undefined;
    for (const filter of session.subscriptions.keys()) {
      if (isTurnOver()) await waitForTurn();
      session.unsubscribe(filter);
    }
  }

  async #releaseLease(lease: SessionLease, will: Will | undefined): Promise<void> {
    const { user, client, session, session: { lifetimeMs } } = lease;
    // The bus remembers a producer only for a day, so save whether it has the last messages.
    await Promise.allSettled(session.awaitingPubrel.values());
    const stored = will && toStoredWill(will, user, session);
    lease.release = { lifetimeMs, will: stored };
    await this.#saver.save(lease);
    if (stored === undefined || lease.isLost) return;
    if (Math.min(stored.delayMs, lifetimeMs) === 0) {
      await this.#settleWill({ user, client, lease: lease.lease, event: stored.event });
    }
  }

  tick(): Promise<void> {
    return this.#ticking ??= this.#saveAndSweep().catch(this.#warn).finally(() => this.#ticking = undefined);
  }

  async #saveAndSweep(): Promise<void> {
    await this.#saver.saveProgress().catch(this.#warn);
    const now = Date.now();
    const wills = await this.#store.sweep();
    await Promise.all(wills.map((will) => this.#settleWill(will)));
    if (wills.length > 0 || this.#saver.unsaved.length > 0) return;
    for (const [name, { dueAt }] of this.#logins) if (dueAt < now - LOGIN_GRACE_MS) this.#logins.delete(name);
  }

  async close(): Promise<void> {
    await this.#ticking;
    await this.#saver.saveProgress().catch(this.#warn);
    this.#store[Symbol.dispose]();
  }

  /** Publishes a will and deletes it. After a fault that may pass, it stays for the next sweep. */
  async #settleWill(will: DueWill): Promise<void> {
    if (await this.#publishWill(will)) await this.#store.deleteWill(will);
  }

  #publishWill({ user, client, lease, event }: DueWill): Promise<boolean> {
    const { topic, payload, headers } = JSON.parse(event);
    const { logIn } = this.#logins.get(formatSessionName(user, client)) ?? {};
    const parsed: BatchEvent = { topic, payload: Uint8Array.fromBase64(payload), options: { headers } };
    return publishWill(this.#host, parsed, { client, logIn, key: `will ${lease}` });
  }

  readonly #warn = (error: unknown): void => this.#host.warn("sessions", errorMessage(error));
}

function toStoredWill(will: Will, user: string, session?: MqttSession): StoredWill {
  const { topic, payload, options } = will.toEvent(session);
  const headers = { ...options?.headers, ...user === "" ? {} : { [PUBLISHED_BY]: user } };
  const bytes = typeof payload === "string" ? new TextEncoder().encode(payload) : payload;
  return { event: JSON.stringify({ topic, payload: bytes.toBase64(), headers }), delayMs: will.delayMs };
}

function createFullError(): MqttError {
  return new MqttError(
    Reason.quotaExceeded,
    `cannot keep a session: this user has ${MAX_SESSIONS} already; connect with a clean session, ` +
      "or ask the operator to free some with ollie sessions delete",
  );
}
