/**
 * Saves the sessions of connected clients. A change that a packet confirms is synced before that packet is written. The
 * progress of messages with quality of service 1 is saved periodically, without a sync: after a kill, the client only
 * gets some of them again.
 *
 * @module
 */
import type { SessionChange, SessionName, SessionServer } from "../../core/bus/sessions.ts";
import { runForAll } from "../../platform/async/fair_share.ts";
import { MqttError, Reason } from "../../protocols/mqtt/reason.ts";
import type { MqttSession, SessionStorage } from "./session.ts";
import type { SessionProducer } from "./session_producer.ts";
import { formatState, toStoredSubscription } from "./session_state.ts";
import type { SessionOwner } from "./sessions.ts";
import type { SharedFeeds } from "./shared_feeds.ts";

/**
 * Minimum number, and share, of the changed sessions in a periodic save. To save a thousand busy ones each second would
 * take a sixth of the server's time.
 */
const [MIN_PERIODIC_COUNT, PERIODIC_SHARE] = [100, 0.1];

/** The hold of a connection on the stored copy of its session. */
export interface SessionLease extends SessionName {
  readonly lease: string;
  readonly owner: SessionOwner;
  readonly session: MqttSession;
  readonly producer: SessionProducer;
  /** The filters whose subscriptions have changed since the last save. */
  readonly changedFilters: Set<string>;
  /** Set once the connection has closed. */
  release?: SessionChange["release"];
  /** Whether a save has found that another connection or an operator has taken the session. */
  isLost?: boolean;
}

/** The next transaction. */
interface Batch {
  /** The sessions that wait for the disk. */
  readonly urgent: Set<SessionLease>;
  /** Whether it is a periodic save. */
  isPeriodic: boolean;
  readonly saved: Promise<void>;
}

/** The saves of one server. One transaction runs at a time, and has all the saves that have waited for it. */
export class SessionSaver {
  readonly #store: SessionServer;
  readonly #sharedFeeds: SharedFeeds;
  readonly #changed = new Set<SessionLease>();
  /** The last changes of closed connections, whose save has failed. Their wills wait for it. */
  #unsaved: SessionChange[] = [];
  #next: Batch | undefined;
  #running: Promise<void> = Promise.resolve();

  constructor(store: SessionServer, sharedFeeds: SharedFeeds) {
    this.#store = store;
    this.#sharedFeeds = sharedFeeds;
  }

  /** Returns the object through which a session saves itself. */
  createStorage(lease: SessionLease): SessionStorage {
    return {
      producer: lease.producer,
      markChanged: (filter) => {
        if (lease.release === undefined) this.#changed.add(lease);
        if (filter !== undefined) lease.changedFilters.add(filter);
      },
      save: async () => {
        await this.save(lease);
        if (lease.isLost) throw new MqttError(Reason.sessionTakenOver, "the session was taken over, or deleted");
      },
    };
  }

  /** Resolves once a session is on the disk, or is known to be lost. */
  save(lease: SessionLease): Promise<void> {
    const batch = this.#findBatch();
    batch.urgent.add(lease);
    return batch.saved;
  }

  /** The sessions whose connections have ended, if that has yet to be saved. */
  get unsaved(): readonly SessionName[] {
    return this.#unsaved;
  }

  /** Saves the shared subscriptions, and the sessions that have waited longest, without a sync. */
  saveProgress(): Promise<void> {
    const batch = this.#findBatch();
    batch.isPeriodic = true;
    return batch.saved;
  }

  #findBatch(): Batch {
    if (this.#next !== undefined) return this.#next;
    const saved = runForAll(() => this.#running.then(() => this.#commit(batch)));
    const batch: Batch = { urgent: new Set(), isPeriodic: false, saved };
    this.#running = saved.catch(() => {});
    return this.#next = batch;
  }

  async #commit({ urgent, isPeriodic }: Batch): Promise<void> {
    this.#next = undefined;
    const hasShares = isPeriodic || urgent.values().some((lease) => this.#hasShares(lease));
    const count = isPeriodic ? Math.max(MIN_PERIODIC_COUNT, PERIODIC_SHARE * this.#changed.size) : 0;
    // The position of a shared subscription passes the messages of all its clients, so it must not be saved without them.
    const isDue = (lease: SessionLease, index: number) => index < count || (hasShares && this.#hasShares(lease));
    const leases = [...new Set([...urgent, ...hasShares ? this.#changed.values().filter(isDue) : []])];
    for (const lease of leases) this.#changed.delete(lease);
    const changes = [...leases.map(takeChange), ...this.#unsaved.splice(0)];
    const named = changes.flatMap(({ subscriptions }) => subscriptions.flatMap(({ share }) => share ?? []));
    const shares = hasShares ? this.#sharedFeeds.takePositions(named) : new Map();
    if (changes.length === 0 && shares.size === 0) return;
    try {
      const results = await this.#store.save(changes, shares, urgent.size > 0);
      for (const lease of leases.filter((_, index) => !results[index])) {
        lease.isLost = true;
        lease.owner.takeOver();
      }
    } catch (error) {
      this.#unsaved = changes.filter(({ release }) => release !== undefined);
      for (const [index, lease] of leases.entries()) {
        const { subscriptions, unsubscribed, release } = changes[index];
        for (const filter of [...unsubscribed, ...subscriptions.map(({ filter }) => filter)]) {
          lease.changedFilters.add(filter);
        }
        if (release === undefined && lease.release === undefined) this.#changed.add(lease);
      }
      throw error;
    }
  }

  #hasShares({ session: { subscriptions } }: SessionLease): boolean {
    return this.#sharedFeeds.hasFeeds &&
      subscriptions.values().some(({ route }) => route.filters.shareName !== undefined);
  }
}

function takeChange({ user, client, lease, session, producer, changedFilters, release }: SessionLease): SessionChange {
  const filters = [...changedFilters];
  changedFilters.clear();
  return {
    user,
    client,
    lease,
    state: formatState(session, producer),
    subscriptions: filters.flatMap((filter) => session.subscriptions.get(filter) ?? []).map(toStoredSubscription),
    unsubscribed: filters.filter((filter) => !session.subscriptions.has(filter)),
    release,
  };
}
