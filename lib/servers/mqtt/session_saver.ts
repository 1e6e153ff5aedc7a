/**
 * Saves the sessions of connected clients, and their shared subscriptions. A change that a packet confirms is urgent:
 * it is synced before that packet is written. The progress of messages with quality of service 1 is saved periodically,
 * without a sync: after a kill, the client only gets some of them again.
 *
 * Three rules keep the stored copies right:
 *
 * - Each transaction has all urgent changes. A shared message with quality of service 2 makes its session and its share
 *   urgent, so the bus never has one without the other.
 * - A share is stored only together with the session that has last used it, and only if that is not lost. So a server that
 *   has yet to notice a takeover cannot move it.
 * - A change stays pending until the store has confirmed it. So a failure has nothing to undo.
 *
 * @module
 */
import type { SessionServer, ShareChange } from "../../core/bus/session_store.ts";
import { runForAll } from "../../platform/async/fair_share.ts";
import { SingleFlight } from "../../platform/async/single_flight.ts";
import type { SavedSession } from "./saved_session.ts";
import type { Share } from "./share.ts";
import type { Shares, ShareStorage } from "./shares.ts";

/**
 * Minimum number, and share, of the changed sessions in a periodic save. To save a thousand busy ones each second would
 * take a sixth of the server's time.
 */
const [MIN_PERIODIC_COUNT, PERIODIC_SHARE] = [100, 0.1];

/** Items with unsaved changes, the one that has waited longest first. */
export class PendingSet<Item> {
  /** The number of each item's last change. */
  readonly #versions = new Map<Item, number>();
  #version = 0;

  get size(): number {
    return this.#versions.size;
  }

  add(item: Item): void {
    this.#versions.set(item, ++this.#version);
  }

  /**
   * Returns some items, and a function that removes those that have not changed again. The others move to the end.
   *
   * @param others further items to return
   */
  draft(limit: number = Infinity, others: readonly Item[] = []): { readonly items: readonly Item[]; confirm(): void } {
    const items = [...new Set([...others, ...this.#versions.keys().take(limit)])];
    const drafted = this.#version;
    const confirm = () => {
      for (const item of items) {
        const version = this.#versions.get(item) ?? 0;
        this.#versions.delete(item);
        if (version > drafted) this.#versions.set(item, version);
      }
    };
    return { items, confirm };
  }
}

/** The saves of one server. One transaction runs at a time, and has all the saves that have waited for it. */
export class SessionSaver implements ShareStorage {
  readonly #store: SessionServer;
  readonly #shares: Shares;
  readonly #urgentSessions = new PendingSet<SavedSession>();
  readonly #changedSessions = new PendingSet<SavedSession>();
  readonly #urgentShares = new PendingSet<Share>();
  readonly #transactions = new SingleFlight();

  constructor(store: SessionServer, shares: Shares) {
    this.#store = store;
    this.#shares = shares;
  }

  /** Lets a periodic save include a session. */
  markChanged(session: SavedSession): void {
    this.#changedSessions.add(session);
  }

  /** Resolves once a session is on the disk, with the changes of the current task, or is known to be lost. */
  saveSession(session: SavedSession): Promise<void> {
    this.#urgentSessions.add(session);
    return this.#save("urgent");
  }

  includeShare(share: Share): void {
    this.#urgentShares.add(share);
  }

  saveShare(share: Share): Promise<void> {
    this.includeShare(share);
    return this.#save("urgent");
  }

  async readShare(name: string): Promise<string | undefined> {
    await this.#save("urgent");
    return await this.#store.readShare(name);
  }

  /** Also saves the shared subscriptions that have changed, and the sessions that have waited longest. */
  saveProgress(): Promise<void> {
    return this.#save("periodic");
  }

  #save(kind: "urgent" | "periodic"): Promise<void> {
    return this.#transactions.runShared(kind, () => runForAll(() => this.#commit(kind === "periodic")));
  }

  async #commit(isPeriodic: boolean): Promise<void> {
    const count = Math.max(MIN_PERIODIC_COUNT, Math.ceil(PERIODIC_SHARE * this.#changedSessions.size));
    const urgent = this.#urgentSessions.draft();
    const urgentShares = this.#urgentShares.draft();
    const shares = new Map([
      ...draftShares(urgentShares.items),
      ...draftShares(isPeriodic ? this.#shares.values() : []).filter(([, { state, previous }]) => state !== previous),
    ]);
    const holders = new Map(shares.keys().map((share) => [share, share.holder]));
    const required = [...urgent.items, ...holders.values().filter((holder) => holder !== undefined)];
    const changed = this.#changedSessions.draft(isPeriodic ? count : 0, required);
    const sessions = changed.items.map((session) => session.draftChange());
    if (sessions.length + shares.size > 0) {
      const isUrgent = urgent.items.length + urgentShares.items.length > 0;
      const results = await this.#store.save(sessions.map(({ change }) => change), [...shares.values()], isUrgent);
      for (const [index, { confirm }] of sessions.entries()) confirm(results[index]);
    }
    for (const [share, { state }] of shares) if (!holders.get(share)?.isLost) share.savedState = state;
    for (const { confirm } of [changed, urgent, urgentShares]) confirm();
  }
}

function draftShares(shares: Iterable<Share>): [Share, ShareChange][] {
  return [...shares].flatMap((share) => {
    const { name, holder, isStored, savedState: previous } = share;
    const state = isStored && !holder?.isLost && !holder?.isReleased ? share.formatState() : undefined;
    return state === undefined ? [] : [[share, { name, state, previous, lease: holder?.ids.lease }]];
  });
}
