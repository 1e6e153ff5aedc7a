/**
 * The topics that a client has entered, and their members. The client enters them again on each connection.
 *
 * @module
 */
import type { BusError } from "../../platform/errors/bus_error.ts";
import { formatClientMessage } from "../../protocols/hub/message.ts";
import { type PresenceMember, subtractMembers } from "../../protocols/hub/presence.ts";
import type { ClientObserver, HubClient } from "./hub_client.ts";
import { type Incoming, toBusError } from "./incoming.ts";
import { createRequestRefusal } from "./without_extensions.ts";

/** A receiver of the members of a topic. */
export interface PresenceWatcher {
  readonly topic: string;
  /** Receives all members: at first, after each change, and after a reconnect. */
  onMembers(members: readonly PresenceMember[]): void;
  /** The hub has refused the topic, or the client has closed. The watcher has been removed. */
  onFailure(error: BusError): void;
}

interface EnteredTopic {
  readonly watchers: Set<PresenceWatcher>;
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
  add(watcher: PresenceWatcher): void {
    if (this.#client.failure !== undefined) return watcher.onFailure(this.#client.failure);
    const entered: EnteredTopic = this.#topics.get(watcher.topic) ?? { watchers: new Set() };
    this.#topics.set(watcher.topic, entered);
    if (entered.watchers.add(watcher).size === 1) this.#enter(watcher.topic, entered);
    else if (entered.members !== undefined) watcher.onMembers(entered.members);
  }

  /** Removes a watcher, and exits its topic if it was the last. */
  remove(watcher: PresenceWatcher): void {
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
    for (const watcher of entered.watchers) watcher.onMembers(entered.members);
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
    for (const watcher of watchers) watcher.onFailure(error);
  }

  #deleteTopic(topic: string): void {
    this.#client.connection?.endRequest(this.#topics.get(topic)?.ref);
    this.#topics.delete(topic);
  }
}
