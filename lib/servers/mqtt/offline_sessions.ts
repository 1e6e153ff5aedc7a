/**
 * The sessions of offline clients that stay in memory, since their bus stores none. Their feeds go on collecting events.
 *
 * @module
 */
import type { LeasedSession } from "../../core/bus/session_store.ts";
import { formatSessionName, type MqttSession } from "./session.ts";

/** The session of an offline client. */
export interface OfflineSession extends LeasedSession {
  readonly session: MqttSession;
  /** Its share of the limit. It does not follow the session, which shrinks when the bus refuses a message. */
  readonly size: number;
}

/** Returns the share of a session in the limit: 1, and its subscriptions, messages and kilobytes of will. */
export function measureSession({ subscriptions, awaitingPubrel, inFlight }: MqttSession, willBytes = 0): number {
  const earlyEvents = new Set(subscriptions.values().map(({ retained }) => retained?.earlyEvents));
  const size = 1 + subscriptions.size + awaitingPubrel.size + inFlight.size + Math.floor(willBytes / 1024);
  return earlyEvents.values().reduce((sum, events) => sum + (events?.size ?? 0), size);
}

/** The sessions in the memory of one server. */
export class OfflineSessions {
  /** The sessions of each user by name, the oldest first, and their size. */
  readonly #byUser = new Map<string, { readonly sessions: Map<string, OfflineSession>; size: number }>();
  #size = 0;

  add(offline: OfflineSession): void {
    const user = this.#byUser.getOrInsertComputed(offline.user, () => ({ sessions: new Map(), size: 0 }));
    user.sessions.set(formatSessionName(offline), offline);
    user.size += offline.size;
    this.#size += offline.size;
  }

  /** Removes the session of a client. With a lease, it removes only the session which that connection has left. */
  take(name: Omit<LeasedSession, "lease">, lease?: string): OfflineSession | undefined {
    const user = this.#byUser.get(name.user);
    const offline = user?.sessions.get(formatSessionName(name));
    if (user === undefined || offline === undefined || offline.lease !== (lease ?? offline.lease)) return undefined;
    user.sessions.delete(formatSessionName(name));
    if (user.sessions.size === 0) this.#byUser.delete(name.user);
    user.size -= offline.size;
    this.#size -= offline.size;
    return offline;
  }

  /** Removes the sessions beyond a size. Each time, the user with the most loses the oldest. */
  takeExcess(maxSize: number): OfflineSession[] {
    const taken = [];
    while (this.#size > maxSize) {
      const [oldest] = this.#byUser.values().reduce((a, b) => b.size > a.size ? b : a).sessions.values();
      this.take(oldest);
      taken.push(oldest);
    }
    return taken;
  }
}
