/**
 * The sessions of a server: what it knows of each client. A session can outlast its connection, so that the client
 * resumes.
 *
 * @module
 */
import type { Published } from "../bus/bus.ts";
import type { ClientSubscription } from "./client_subscription.ts";

/** The connection of a session, as {@linkcode Sessions} uses it. */
export interface SessionOwner {
  /** Closes the connection, since the client has opened another one. Resolves once the session is free. */
  takeOver(): Promise<void>;
}

/** What a server knows of a client. */
export interface Session {
  /** The subscriptions by topic filter. */
  readonly subscriptions: Map<string, ClientSubscription>;
  /**
   * The received messages with quality of service 2, by their identifiers, with the answer of the bus. The client may
   * send them again until it releases them.
   */
  readonly received: Map<number, Promise<Published>>;
  /** How long the session outlasts its connection, in milliseconds. */
  lifetimeMs: number;
}

/** The session of a client that is away. */
interface KeptSession {
  readonly session: Session;
  /** When to remove it, in milliseconds since 1970. */
  readonly expires: number;
  /**
   * What it counts as in the limit: 1, and the number of its subscriptions and received messages at that moment. The
   * session may shrink later, when the bus refuses a message.
   */
  readonly size: number;
}

/** The sessions by the names of their clients. */
export class Sessions {
  readonly #owners = new Map<string, SessionOwner>();
  /** The sessions of clients that are away, the oldest first. */
  readonly #kept = new Map<string, KeptSession>();
  #keptSize = 0;
  readonly #maxKept: number;

  /**
   * @param maxKept maximum number of sessions of clients that are away, with their subscriptions and received messages;
   * the oldest sessions are removed first
   */
  constructor(maxKept: number) {
    this.#maxKept = maxKept;
  }

  /**
   * Opens the session of a client. Another connection with that name closes.
   *
   * @param name of the client
   * @param owner the connection
   * @param options whether to begin anew, and how long the session outlasts the connection
   * @returns the session, and whether it was there before
   */
  async open(
    name: string,
    owner: SessionOwner,
    { isClean, lifetimeMs }: { readonly isClean: boolean; readonly lifetimeMs: number },
  ): Promise<{ readonly session: Session; readonly isPresent: boolean }> {
    // Check again after each wait, since another connection may have taken the session first.
    for (let other; (other = this.#owners.get(name)) !== undefined;) await other.takeOver();
    this.#owners.set(name, owner);
    const kept = this.#kept.get(name);
    this.#remove(name);
    const isPresent = kept !== undefined && !isClean && kept.expires > Date.now();
    const session: Session = isPresent ? kept.session : { subscriptions: new Map(), received: new Map(), lifetimeMs };
    session.lifetimeMs = lifetimeMs;
    return { session, isPresent };
  }

  /** Records that the connection of a session has closed. */
  release(name: string, session: Session): void {
    this.#owners.delete(name);
    if (session.lifetimeMs === 0) return;
    const size = 1 + session.received.size + session.subscriptions.size;
    this.#kept.set(name, { session, expires: Date.now() + session.lifetimeMs, size });
    this.#keptSize += size;
    for (const oldest of this.#kept.keys()) {
      if (this.#keptSize <= this.#maxKept) return;
      this.#remove(oldest);
    }
  }

  /** Removes the sessions that have expired. */
  removeExpired(): void {
    const now = Date.now();
    for (const [name, { expires }] of this.#kept) if (expires <= now) this.#remove(name);
  }

  #remove(name: string): void {
    const kept = this.#kept.get(name);
    if (kept === undefined) return;
    this.#kept.delete(name);
    this.#keptSize -= kept.size;
  }
}
