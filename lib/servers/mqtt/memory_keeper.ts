/**
 * Keeps sessions in the memory of a server whose bus cannot store them. They end with the server.
 *
 * @module
 */
import { MqttSession } from "./session.ts";
import { type OpenedSession, type OpenRequest, parseSessionName, type SessionKeeper } from "./sessions.ts";
import type { Will } from "./will.ts";

/** The session of an offline client. */
interface OfflineSession {
  readonly session: MqttSession;
  /** When the connection has closed, in milliseconds since 1970. */
  readonly disconnectedAt: number;
  /** The will, until it is published. */
  will: Will | undefined;
  /**
   * The session's share of the limit: 1, and its subscriptions, messages and kilobytes of will at that moment. The
   * session may shrink later, when the bus refuses a message.
   */
  readonly size: number;
}

/** The sessions of offline clients. */
export class MemoryKeeper implements SessionKeeper {
  /** The sessions of offline clients, the oldest first. */
  readonly #offline = new Map<string, OfflineSession>();
  #offlineSize = 0;
  /** The offline sessions of each token's name, the oldest first, and their size. */
  readonly #offlineByUser = new Map<string, { readonly names: Set<string>; size: number }>();
  readonly #maxOfflineSize: number;
  readonly #publishWill: (will: Will, session: MqttSession) => Promise<unknown>;
  readonly #onEvict: () => void;

  /**
   * @param maxOfflineSize maximum number of sessions of offline clients, with their subscriptions and messages. Beyond
   *   it, the user with the most loses the oldest
   * @param publishWill never rejects
   * @param onEvict called for each session that is lost in that way
   */
  constructor(
    maxOfflineSize: number,
    publishWill: (will: Will, session: MqttSession) => Promise<unknown>,
    onEvict = () => {},
  ) {
    this.#publishWill = publishWill;
    this.#maxOfflineSize = maxOfflineSize;
    this.#onEvict = onEvict;
  }

  async open(name: string, { isClean, lifetimeMs }: OpenRequest): Promise<OpenedSession> {
    await this.#expire(name, isClean ? Infinity : Date.now());
    const offline = this.#takeOfflineSession(name);
    const session = offline?.session ?? new MqttSession();
    session.lifetimeMs = lifetimeMs;
    return { session, isPresent: offline !== undefined };
  }

  async release(name: string, session: MqttSession, will?: Will): Promise<void> {
    const { subscriptions, awaitingPubrel, inFlight } = session;
    const earlyEvents = new Set(subscriptions.values().map(({ retained }) => retained?.earlyEvents));
    let size = 1 + subscriptions.size + awaitingPubrel.size + inFlight.size + Math.floor((will?.bytes ?? 0) / 1024);
    for (const events of earlyEvents) size += events?.size ?? 0;
    this.#offline.set(name, { session, disconnectedAt: Date.now(), will, size });
    this.#offlineSize += size;
    const user = this.#offlineByUser.get(parseSessionName(name).user) ?? { names: new Set(), size: 0 };
    this.#offlineByUser.set(parseSessionName(name).user, { names: user.names.add(name), size: user.size + size });
    await this.#expire(name, Date.now());
    while (this.#offlineSize > this.#maxOfflineSize) {
      const { names: [oldest] } = this.#offlineByUser.values().reduce((a, b) => b.size > a.size ? b : a);
      this.#expire(oldest, Infinity);
      this.#onEvict();
    }
  }

  tick(): Promise<void> {
    return this.#expireAll(Date.now());
  }

  close(): Promise<void> {
    return this.#expireAll(Infinity);
  }

  async #expireAll(now: number): Promise<void> {
    const wills = this.#offline.keys().map((name) => this.#expire(name, now));
    await Promise.all(wills.filter((publishing) => publishing !== undefined));
  }

  #expire(name: string, now: number): Promise<unknown> | undefined {
    const offline = this.#offline.get(name);
    if (offline === undefined) return undefined;
    const { session, disconnectedAt, will } = offline;
    const offlineMs = Math.max(now - disconnectedAt, 0);
    if (offlineMs >= session.lifetimeMs) this.#takeOfflineSession(name)?.session.end();
    if (will === undefined || offlineMs < Math.min(will.delayMs, session.lifetimeMs)) return undefined;
    offline.will = undefined;
    return this.#publishWill(will, session);
  }

  #takeOfflineSession(name: string): OfflineSession | undefined {
    const offline = this.#offline.get(name);
    const user = this.#offlineByUser.get(parseSessionName(name).user);
    if (offline === undefined || user === undefined) return undefined;
    this.#offline.delete(name);
    this.#offlineSize -= offline.size;
    user.names.delete(name);
    user.size -= offline.size;
    if (user.names.size === 0) this.#offlineByUser.delete(parseSessionName(name).user);
    return offline;
  }
}
