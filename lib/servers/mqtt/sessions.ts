/**
 * Gives each session to one connection at a time. Between its connections, a keeper has it.
 *
 * @module
 */
import type { Visitor } from "../auth/visitor.ts";
import type { MqttSession } from "./session.ts";
import type { Will } from "./will.ts";

/** The connection of a session. */
export interface SessionOwner {
  /** Closes the connection, since the client has opened another one. Resolves once the session is free. */
  takeOver(): Promise<void>;
}

/** The request of a CONNECT for its session. */
export interface OpenRequest {
  readonly owner: SessionOwner;
  readonly isClean: boolean;
  /** How long the session outlasts its connection, in milliseconds. */
  readonly lifetimeMs: number;
  readonly will?: Will | undefined;
  /** The limits of a restricted user. */
  readonly user?: Visitor["user"];
}

/** A session, and whether it has existed before. */
export type OpenedSession = { readonly session: MqttSession; readonly isPresent: boolean };

/** Keeps the sessions and the wills of clients that are not connected. */
export interface SessionKeeper {
  /** Returns the session of a client. It first publishes the client's last will, unless that can be called off. */
  open(name: string, request: OpenRequest): Promise<OpenedSession>;
  /**
   * Takes a session whose connection has closed. Never rejects.
   *
   * @param will the will to publish after its delay, or when the session ends, unless the client has resumed the
   *   session
   */
  release(name: string, session: MqttSession, will?: Will): Promise<void>;
  /** Publishes the wills that are due, and removes the sessions that have expired. Never rejects. */
  tick(): Promise<void>;
  /** Stops, once all connections have closed. */
  close(): Promise<void>;
}

/** Returns the name of a session. Clients with other tokens cannot take it over. The name in a token has no space. */
export function formatSessionName(user: string | undefined, client: string): string {
  return `${user ?? ""} ${client}`;
}

/** Returns the parts of the name of a session. */
export function parseSessionName(name: string): { readonly user: string; readonly client: string } {
  const end = name.indexOf(" ");
  return { user: name.slice(0, end), client: name.slice(end + 1) };
}

/** The sessions of a server, by name. */
export class Sessions {
  readonly #owners = new Map<string, SessionOwner>();
  readonly #keeper: SessionKeeper;

  constructor(keeper: SessionKeeper) {
    this.#keeper = keeper;
  }

  /** Closes the connection that has a session, if one has. */
  async disconnect(name: string): Promise<void> {
    await this.#owners.get(name)?.takeOver();
  }

  /** Opens the session of a client, and closes any other connection that has it. */
  async open(name: string, request: OpenRequest): Promise<OpenedSession> {
    // Check again after each wait, since another connection may have taken the session first.
    for (let other; (other = this.#owners.get(name)) !== undefined;) await other.takeOver();
    this.#owners.set(name, request.owner);
    try {
      return await this.#keeper.open(name, request);
    } catch (error) {
      this.#owners.delete(name);
      throw error;
    }
  }

  /** Records that the connection of a session has closed. See {@linkcode SessionKeeper.release}. */
  async release(name: string, session: MqttSession, will?: Will): Promise<void> {
    // The will comes before the messages of the next connection.
    await this.#keeper.release(name, session, will);
    this.#owners.delete(name);
  }
}
