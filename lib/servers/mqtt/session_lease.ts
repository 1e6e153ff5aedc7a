/**
 * The hold of one connection on the stored copy of its session, and the changes that this copy lacks.
 *
 * @module
 */
import type { LeasedSession, SessionChange } from "../../core/bus/session_store.ts";
import { MqttError, Reason } from "../../protocols/mqtt/reason.ts";
import type { SavedSession } from "./saved_session.ts";
import type { MqttSession, SessionStorage } from "./session.ts";
import { SessionProducer } from "./session_producer.ts";
import { PendingSet, type SessionSaver } from "./session_saver.ts";
import { formatState, toStoredSubscription } from "./session_state.ts";

/** The connection of a session. */
export interface SessionOwner {
  /** Closes the connection, since the client has opened another one. Resolves once the session is free. */
  takeOver(): Promise<void>;
}

/** The lease of one connection. It saves the state of a session only if it is that session's `storage`. */
export class SessionLease implements SessionStorage {
  readonly ids: LeasedSession;
  producer = new SessionProducer();
  isLost = false;
  isReleased = false;
  readonly #session: MqttSession;
  /** Missing once the connection has closed, since its buffers must not wait for the next save. */
  #owner: SessionOwner | undefined;
  readonly #saver: SessionSaver;
  readonly #changedFilters = new PendingSet<string>();
  /** Set once the connection has closed. The session may then change further, as the server frees it. */
  #lastChange: SessionChange | undefined;

  constructor(ids: LeasedSession, session: MqttSession, owner: SessionOwner, saver: SessionSaver) {
    this.ids = ids;
    this.#session = session;
    this.#owner = owner;
    this.#saver = saver;
  }

  markChanged(filter?: string): void {
    this.#saver.markChanged(this);
    if (filter !== undefined) this.#changedFilters.add(filter);
  }

  async save(): Promise<void> {
    await this.#saver.saveSession(this);
    if (this.isLost) throw new MqttError(Reason.sessionTakenOver, "the session was taken over, or deleted");
  }

  /** Records that the connection has closed, and takes the last state of its session. */
  end(release: NonNullable<SessionChange["release"]>): void {
    this.#lastChange = { ...this.draftChange().change, release };
    this.#session.storage = this.#owner = undefined;
  }

  /** Closes the connection, since it does not have the session any more. */
  lose(): void {
    this.isLost = true;
    this.#owner?.takeOver();
  }

  draftChange(): ReturnType<SavedSession["draftChange"]> {
    const { subscriptions, storage } = this.#session;
    const filters = this.#changedFilters.draft();
    const change: SessionChange = this.#lastChange ?? {
      ...this.ids,
      state: storage === this ? formatState(this.#session, this.producer) : undefined,
      subscriptions: filters.items.flatMap((filter) => subscriptions.get(filter) ?? []).map(toStoredSubscription),
      unsubscribed: filters.items.filter((filter) => !subscriptions.has(filter)),
    };
    const confirm = (isOwner: boolean) => {
      filters.confirm();
      if (!isOwner && !this.isReleased) this.lose();
      this.isReleased ||= change.release !== undefined;
    };
    return { change, confirm };
  }
}
