/**
 * Asks the hub what the user may read.
 *
 * @module
 */

/** The permissions of the user. */
export interface OwnAccess {
  /** Filters that match every event that the user may read. */
  readonly subscribe: readonly string[];
  /** Number of connected clients; `undefined` if the user may not see them. */
  readonly clients?: number;
}

/**
 * Returns what the user may read.
 *
 * @throws {Error} If the hub does not answer, or does not know the token.
 */
export async function ownAccess(): Promise<OwnAccess> {
  return await (await fetch("access")).json();
}
