/**
 * When an MQTT session ends, when its will is due, and what a returning client finds. SQLite also has the first two as
 * SQL, for its indexes.
 *
 * @module
 */
import type { LeasedSession, SessionRequest, SessionStatus, ShareChange } from "../../core/bus/session_store.ts";
import { formatEpochMs } from "../../platform/time/clock.ts";

/** Number of sessions that one sweep deletes, and of the wills that it returns. */
export const SWEEP_SIZE = 1000;

/** The part of a stored session that the rules need. Times are in milliseconds. */
export interface SessionHead extends LeasedSession {
  /** How long the session outlasts its connection; `Infinity` for no limit. */
  readonly lifetimeMs: number;
  /** When the connection has ended; missing while it lasts. */
  readonly disconnected?: number | undefined;
  /** Missing if there is no will. */
  readonly willDelayMs?: number | undefined;
}

/** Whether a session has ended. Its will may still have to be published. */
export function hasExpired({ disconnected = Infinity, lifetimeMs }: SessionHead): boolean {
  return disconnected + lifetimeMs <= Date.now();
}

/** Whether a will has waited for its delay, or for the end of its session. */
export function isWillDue({ disconnected = Infinity, lifetimeMs, willDelayMs }: SessionHead): boolean {
  return willDelayMs !== undefined && disconnected + Math.min(willDelayMs, lifetimeMs) <= Date.now();
}

/** Whether a connection leaves neither a session nor a will. */
export function leavesNothing({ lifetimeMs, will }: Pick<SessionRequest, "lifetimeMs" | "will">): boolean {
  return lifetimeMs === 0 && will === undefined;
}

/**
 * Decides how to open a session.
 *
 * @param countSessions returns the number of the user's sessions that outlast their connections
 */
export function planOpen(
  head: SessionHead | undefined,
  { isClean, lifetimeMs, maxSessions }: SessionRequest,
  countSessions: () => number,
): "publish the will" | "full" | "resume" | "new" {
  const isLasting = head !== undefined && head.lifetimeMs > 0;
  const isResumed = isLasting && !isClean && !hasExpired(head);
  if (head?.willDelayMs !== undefined && (!isResumed || head.willDelayMs === 0 || isWillDue(head))) {
    return "publish the will";
  }
  if (lifetimeMs > 0 && !isLasting && countSessions() >= maxSessions) return "full";
  return isResumed ? "resume" : "new";
}

/** Returns a session as an operator sees it; none if it does not outlast its connection, or has ended. */
export function toStatuses(head: SessionHead, filters: readonly string[]): SessionStatus[] {
  const { user, client, lifetimeMs, disconnected } = head;
  if (lifetimeMs === 0 || hasExpired(head)) return [];
  if (disconnected === undefined) return [{ user, client, filters }];
  const expiry = lifetimeMs === Infinity ? {} : { expires: formatEpochMs(disconnected + lifetimeMs) };
  return [{ user, client, filters, disconnected: formatEpochMs(disconnected), ...expiry }];
}

/**
 * Returns the shares that a save may store.
 *
 * @param results for each of the save's sessions, whether its connection still has it
 */
export function selectHeldShares(
  shares: readonly ShareChange[],
  sessions: readonly LeasedSession[],
  results: readonly boolean[],
): ShareChange[] {
  const held = new Set(sessions.filter((_session, index) => results[index]).map(({ lease }) => lease));
  return shares.filter(({ lease }) => lease === undefined || held.has(lease));
}
