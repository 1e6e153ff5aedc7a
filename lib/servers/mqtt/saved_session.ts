/**
 * The session of a connection, as the saver and the shares use it.
 *
 * @module
 */
import type { LeasedSession, SessionChange } from "../../core/bus/session_store.ts";

/** A session that a store has. */
export interface SavedSession {
  readonly ids: LeasedSession;
  /** Whether another connection or an operator has taken the session. */
  readonly isLost: boolean;
  /** Whether the store has the end of the connection. */
  readonly isReleased: boolean;
  /** Returns the changes that the store has not confirmed, and a function that takes the store's answer to them. */
  draftChange(): { readonly change: SessionChange; confirm(isOwner: boolean): void };
}
