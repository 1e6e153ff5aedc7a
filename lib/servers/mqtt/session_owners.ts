/**
 * Gives each session to one connection of this server at a time. Between its connections, the keeper has it.
 *
 * @module
 */
import type { SessionName } from "../../core/bus/session_store.ts";
import { formatSessionName } from "./session.ts";
import type { OpenedSession, OpenRequest, SessionKeeper } from "./session_keeper.ts";
import type { SessionOwner } from "./session_lease.ts";
import type { Will } from "./will.ts";

/** The connections of a server, by the names of their sessions. */
export class SessionOwners {
  readonly #owners = new Map<string, SessionOwner>();
  readonly #keeper: SessionKeeper;

  constructor(keeper: SessionKeeper) {
    this.#keeper = keeper;
  }

  /** Closes the connection that has a session, if one has. */
  async disconnect(name: SessionName): Promise<void> {
    await this.#owners.get(formatSessionName(name))?.takeOver();
  }

  /** Opens the session of a client, and closes any other connection that has it. */
  async open(request: OpenRequest): Promise<OpenedSession> {
    const name = formatSessionName(request);
    // Check again after each wait, since another connection may have taken the session first.
    for (let other; (other = this.#owners.get(name)) !== undefined;) await other.takeOver();
    this.#owners.set(name, request.owner);
    try {
      return await this.#keeper.open(request);
    } catch (error) {
      this.#owners.delete(name);
      throw error;
    }
  }

  /** Records that the connection of a session has closed. See {@linkcode SessionKeeper.release}. */
  async release(name: SessionName, opened: OpenedSession, will?: Will): Promise<void> {
    // The will comes before the messages of the next connection.
    await this.#keeper.release(opened, will);
    this.#owners.delete(formatSessionName(name));
  }
}
