/**
 * The members of a topic, as `Spoke.presence` returns them.
 *
 * @module
 */
import type { ClientPresence, PresenceWatcher } from "../backends/hub/presence.ts";
import { BusError } from "../platform/errors/bus_error.ts";
import { type PresenceMember, subtractMembers } from "../protocols/hub/presence.ts";
import type { ListenerOptions, SpokeListener } from "./event.ts";

/** Options of {@linkcode Spoke.presence}. */
export interface SpokePresenceOptions {
  /** Leaves the topic when it is aborted. */
  readonly signal?: AbortSignal;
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
  readonly #presence: ClientPresence;
  readonly #watcher: PresenceWatcher;
  readonly #endController = new AbortController();

  /** @param signals abort signals, each of which closes the presence */
  constructor(presence: ClientPresence, topic: string, signals: readonly (AbortSignal | undefined)[]) {
    super();
    this.#presence = presence;
    this.#watcher = { topic, onMembers: (members) => this.#update(members), onFailure: (error) => this.#fail(error) };
    // A caller may listen for `error` instead.
    this.ready.catch(() => {});
    const { signal: ended } = this.#endController;
    for (const signal of signals) signal?.addEventListener("abort", () => this.close(), { signal: ended });
    if (signals.some((signal) => signal?.aborted)) this.close();
    // The members may be known already, and the caller has yet to add its listeners.
    queueMicrotask(() => {
      if (!ended.aborted) presence.add(this.#watcher);
    });
  }

  close(): void {
    this.#endController.abort();
    this.#presence.remove(this.#watcher);
    this.members = [];
    this.#firstList.reject(
      new BusError(
        "closed",
        `cannot list the members of ${JSON.stringify(this.#watcher.topic)}: the presence is closed`,
      ),
    );
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #update(members: readonly PresenceMember[]): void {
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

  #fail(error: BusError): void {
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
