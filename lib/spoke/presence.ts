/**
 * The members of a topic, as `Spoke.presence` returns them. The client enters its topics again on each connection.
 *
 * @module
 */
import type { ClientObserver, HubClient } from "../backends/hub/hub_client.ts";
import { type Incoming, toBusError } from "../backends/hub/incoming.ts";
import { createRequestRefusal } from "../backends/hub/without_extensions.ts";
import type { ListenerOptions, SpokeListener } from "../core/typed/event.ts";
import { BusError } from "../platform/errors/bus_error.ts";
import { realTime } from "../platform/time/clock.ts";
import { formatClientMessage } from "../protocols/hub/message.ts";
import { type PresenceMember, subtractMembers } from "../protocols/hub/presence.ts";

/** Options of {@linkcode Spoke.presence}. */
export interface SpokePresenceOptions {
  /** Leaves the topic when it is aborted. */
  readonly signal?: AbortSignal | undefined;
}

/** The `detail` of each event of a {@linkcode SpokePresence}. */
export interface SpokePresenceEvents {
  /** A user has become a member. The members of the first list do not count. */
  readonly join: PresenceMember;
  /** The last connection of a user has left. */
  readonly leave: PresenceMember;
  /** The list of members has changed; the `detail` is the new `members`. */
  readonly change: readonly PresenceMember[];
  /** The presence has ended: the token may not read the topic, or the connection is lost permanently. */
  readonly error: BusError;
}

/** The users that are present in a topic on one hub, this one included. */
export interface SpokePresence extends Disposable {
  /** Resolves when `members` has the first list. Rejects with a {@linkcode BusError} if the presence ends before. */
  readonly ready: Promise<void>;
  /**
   * The current members, one entry for each user; a new array after each change. It keeps its value while the `Spoke`
   * reconnects, and is empty once the presence has ended.
   */
  readonly members: readonly PresenceMember[];
  /** Adds a listener, as on any `EventTarget`. */
  addEventListener<Type extends keyof SpokePresenceEvents>(
    type: Type,
    listener: SpokeListener<CustomEvent<SpokePresenceEvents[Type]>>,
    options?: ListenerOptions,
  ): void;
  /** Removes a listener, as on any `EventTarget`. */
  removeEventListener<Type extends keyof SpokePresenceEvents>(
    type: Type,
    listener: SpokeListener<CustomEvent<SpokePresenceEvents[Type]>>,
    options?: EventListenerOptions | boolean,
  ): void;
  /** Leaves the topic. No event follows. */
  close(): void;
}

/** Turns the lists of members into events. */
export class TopicPresence extends EventTarget {
  readonly #firstList = Promise.withResolvers<void>();
  readonly ready: Promise<void> = this.#firstList.promise;
  members: readonly PresenceMember[] = [];
  readonly topic: string;
  readonly #presence: ClientPresence;
  readonly #endController = new AbortController();

  /** @param signals abort signals, each of which closes the presence */
  constructor(presence: ClientPresence, topic: string, signals: readonly (AbortSignal | undefined)[]) {
    super();
    this.#presence = presence;
    this.topic = topic;
    // A caller may listen for `error` instead.
    this.ready.catch(() => {});
    const { signal: ended } = this.#endController;
    for (const signal of signals) signal?.addEventListener("abort", () => this.close(), { signal: ended });
    if (signals.some((signal) => signal?.aborted)) this.close();
    // The members may be known already, and the caller has yet to add its listeners.
    realTime.queueMicrotask(() => {
      if (!ended.aborted) presence.add(this);
    });
  }

  close(): void {
    this.#endController.abort();
    this.#presence.remove(this);
    this.members = [];
    const message = `cannot list the members of ${JSON.stringify(this.topic)}: the presence is closed`;
    this.#firstList.reject(new BusError("closed", message));
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /** Receives all members: at first, after each change, and after a reconnect. */
  update(members: readonly PresenceMember[]): void {
    // Each list has this client itself.
    const isFirstList = this.members.length === 0;
    const joined = subtractMembers(members, this.members);
    const left = subtractMembers(this.members, members);
    this.#firstList.resolve();
    if (joined.length + left.length === 0) return;
    this.members = members;
    for (const member of left) this.#dispatch("leave", member);
    for (const member of isFirstList ? [] : joined) this.#dispatch("join", member);
    this.#dispatch("change", members);
  }

  /** Ends the presence, since the hub has refused the topic or the client has closed. */
  fail(error: BusError): void {
    this.#firstList.reject(error);
    this.members = [];
    this.#dispatch("change", this.members);
    this.#dispatch("error", error);
    this.close();
  }

  #dispatch<Type extends keyof SpokePresenceEvents>(type: Type, detail: SpokePresenceEvents[Type]): void {
    if (!this.#endController.signal.aborted) this.dispatchEvent(new CustomEvent(type, { detail }));
  }
}

interface EnteredTopic {
  readonly watchers: Set<TopicPresence>;
  /** The topic's members; `undefined` until the hub has listed them. */
  members?: readonly PresenceMember[];
  /** `ref` of the `__enter`, with which the hub may refuse it at any time. */
  ref?: number;
}

/** The presence of one client. It is in a topic while that has a watcher. */
export class ClientPresence implements ClientObserver {
  readonly #client: HubClient;
  readonly #topics = new Map<string, EnteredTopic>();

  constructor(client: HubClient) {
    this.#client = client;
    client.observers.add(this);
  }

  /** Adds a watcher, and enters its topic. It may call the watcher at once. */
  add(watcher: TopicPresence): void {
    if (this.#client.failure !== undefined) return watcher.fail(this.#client.failure);
    const entered: EnteredTopic = this.#topics.get(watcher.topic) ?? { watchers: new Set() };
    this.#topics.set(watcher.topic, entered);
    if (entered.watchers.add(watcher).size === 1) this.#enter(watcher.topic, entered);
    else if (entered.members !== undefined) watcher.update(entered.members);
  }

  /** Removes a watcher, and exits its topic if it was the last. */
  remove(watcher: TopicPresence): void {
    const { topic } = watcher;
    const watchers = this.#topics.get(topic)?.watchers;
    if (!watchers?.delete(watcher) || watchers.size > 0) return;
    this.#deleteTopic(topic);
    this.#client.connection?.send("__exit", { topic });
  }

  onOpen(): void {
    for (const [topic, entered] of this.#topics) this.#enter(topic, entered);
  }

  onDisconnect(): void {
    for (const entered of this.#topics.values()) entered.ref = undefined;
  }

  onMessage(message: Incoming): void {
    if (message.type !== "__presence") return;
    const { topic, members, joined = [], left = [] } = message.payload;
    const entered = this.#topics.get(topic);
    // Changes that precede the list belong to an earlier `__enter`.
    const known = members ?? entered?.members;
    if (entered === undefined || known === undefined) return;
    entered.members = [...subtractMembers(known, left), ...joined];
    for (const watcher of entered.watchers) watcher.update(entered.members);
  }

  onEnd(error: BusError): void {
    for (const topic of this.#topics.keys()) this.#failTopic(topic, error);
  }

  #enter(topic: string, entered: EnteredTopic): void {
    const { connection, name } = this.#client;
    if (connection?.lacksExtensions) return this.#failTopic(topic, createRequestRefusal(name, "__enter"));
    entered.ref = connection?.request(formatClientMessage("__enter", { topic }), (reply) => {
      if (reply.type === "__error") this.#failTopic(topic, toBusError(name, reply.payload));
    });
  }

  #failTopic(topic: string, error: BusError): void {
    const watchers = this.#topics.get(topic)?.watchers ?? [];
    this.#deleteTopic(topic);
    for (const watcher of watchers) watcher.fail(error);
  }

  #deleteTopic(topic: string): void {
    this.#client.connection?.endRequest(this.#topics.get(topic)?.ref);
    this.#topics.delete(topic);
  }
}
