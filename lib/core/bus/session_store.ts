/**
 * The sessions of MQTT clients that a bus stores. A session has no messages, since the bus has the events. Only the
 * MQTT server reads the texts that stand for its state, its subscriptions and its will.
 *
 * @module
 */

/** The name of a session. */
export interface SessionName {
  /** The name of the client's token; empty if it has none. */
  readonly user: string;
  /** The client identifier. */
  readonly client: string;
}

/** A session that outlasts its connections, as an operator sees it. */
export interface SessionStatus extends SessionName {
  /** The topic filters, as the client has written them. */
  readonly filters: readonly string[];
  /** When the client has disconnected; missing while it is connected. */
  readonly disconnected?: string | undefined;
  /** When the session ends; missing while its client is connected, and if it has no time limit. */
  readonly expires?: string | undefined;
}

/** The sessions of a bus. All servers of the bus share them. */
export interface SessionStore {
  /** Lists the sessions that outlast their connections, by name. */
  list(): Promise<SessionStatus[]>;
  /** Ends a session, which makes its will due. Returns whether it existed. */
  delete(name: SessionName): Promise<boolean>;
  /**
   * Returns the store as one server uses it.
   *
   * @throws {BusError} If the bus cannot store sessions after all, as when an account of NATS lacks a right.
   */
  addServer(): Promise<SessionServer>;
}

/** The message that a server publishes for a client whose connection has broken. */
export interface StoredWill {
  /** The event, as a text of the server. */
  readonly event: string;
  /**
   * How long the will waits for the client to return, in milliseconds. After a crash, it counts from when another
   * server releases the session.
   */
  readonly delayMs: number;
}

/** One connection of a session. */
export interface LeasedSession extends SessionName {
  /** Identifies the connection. Only the last one that has opened a session can change it. */
  readonly lease: string;
}

/** A will that a server must publish. */
export interface DueWill extends LeasedSession, Pick<StoredWill, "event"> {}

/** A topic filter of a session. */
export interface StoredSubscription {
  /** The filter, as the client has written it. */
  readonly filter: string;
  /** The options, as a text of the server. */
  readonly options: string;
  /** The name of a shared subscription, whose state the store keeps while any session names it. */
  readonly share?: string | undefined;
}

/** The request of a connection for its session. */
export interface SessionRequest extends LeasedSession {
  /** Whether to end the session that the client has had. */
  readonly isClean: boolean;
  /** How long the session outlasts its connection, in milliseconds; `Infinity` for no limit. */
  readonly lifetimeMs: number;
  /** The will of the connection. */
  readonly will: StoredWill | undefined;
  /** Maximum number of the user's sessions that outlast their connections. */
  readonly maxSessions: number;
}

/** A session that a client resumes. */
export interface StoredSession {
  /** The state, unless the session has never been saved. */
  readonly state: string | undefined;
  /** The subscriptions. */
  readonly subscriptions: readonly StoredSubscription[];
}

/** The changes of a session. */
export interface SessionChange extends LeasedSession {
  /** The whole state; `undefined` keeps the stored one. */
  readonly state: string | undefined;
  /** The subscriptions that are new or have changed. */
  readonly subscriptions: readonly StoredSubscription[];
  /** The filters of the subscriptions that have ended. */
  readonly unsubscribed: readonly string[];
  /** Set if the connection has closed. */
  readonly release?: Pick<SessionRequest, "lifetimeMs" | "will"> | undefined;
}

/** A change of a shared subscription. */
export interface ShareChange {
  /** The name by which a {@linkcode StoredSubscription} refers to it. */
  readonly name: string;
  /** Its position, and the messages that no client has acknowledged. */
  readonly state: string;
  /** The state that this server has last read or stored. */
  readonly previous?: string | undefined;
  /** The lease of a session in the same save. If that is lost, another server may have the share, so this is skipped. */
  readonly lease?: string | undefined;
}

/** The findings of {@linkcode SessionServer.sweep}. */
export interface SessionSweep {
  /** Some of the wills that are due. */
  readonly wills: readonly DueWill[];
  /** The expired sessions that the sweep has deleted, for a server that keeps a part of them. NATS reports none. */
  readonly expired: readonly LeasedSession[];
  /** The leases of this server whose sessions another server or an operator has taken. */
  readonly lost: readonly string[];
}

/** The sessions, as one server uses them. Once it is disposed of or its process ends, its connections count as broken. */
export interface SessionServer extends AsyncDisposable {
  /**
   * Gives a session to a connection, and waits for the disk. A shared store also records a connection without a lifetime
   * and a will, if it can, so that another server can take it over.
   *
   * @returns the session that the client has had; `"full"` if the user may have no further one; or the will of an
   *   earlier connection, which must be published and deleted first
   */
  open(request: SessionRequest): Promise<StoredSession | "new" | "full" | DueWill>;
  /**
   * Stores changes of sessions and the states of shared subscriptions, in one transaction.
   *
   * @returns for each change, whether its connection still had the session. Otherwise it has changed nothing
   */
  save(changes: readonly SessionChange[], shares: readonly ShareChange[], sync: boolean): Promise<boolean[]>;
  /** Returns the state of a shared subscription, if a session has it. */
  readShare(name: string): Promise<string | undefined>;
  /** Releases the sessions of dead servers, and deletes some expired ones. Call it each second. */
  sweep(): Promise<SessionSweep>;
  /** Deletes a will that is published. */
  deleteWill(will: LeasedSession): Promise<void>;
}
