/**
 * The topics that a client has entered, and their members. The client enters them again on each connection.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";
import { toRecord } from "../../protocols/hub/envelope.ts";
import { parseMembers, type PresenceMember, subtractMembers } from "../../protocols/hub/presence.ts";
import type { SubscriptionsClient } from "./subscriptions.ts";
import { formatMissingExtension } from "./without_extensions.ts";

/** The `ref` of each `__enter`. */
export const PRESENCE_REF = "presence";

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
  /** `undefined` until the hub has listed them. */
  members?: readonly PresenceMember[];
}

/** The presence of one client. It is in a topic while that has a watcher. */
export class ClientPresence {
  readonly #client: SubscriptionsClient;
  readonly #topics = new Map<unknown, EnteredTopic>();
  #failure: BusError | undefined;

  constructor(client: SubscriptionsClient) {
    this.#client = client;
  }

  /** Adds a watcher, and enters its topic. It may call the watcher at once. */
  add(watcher: PresenceWatcher): void {
    if (this.#failure !== undefined) return watcher.onFailure(this.#failure);
    const entered = this.#topics.get(watcher.topic);
    if (entered === undefined) {
      this.#topics.set(watcher.topic, { watchers: new Set([watcher]) });
      return this.#sendEnter(watcher.topic);
    }
    entered.watchers.add(watcher);
    if (entered.members !== undefined) watcher.onMembers(entered.members);
  }

  /** Removes a watcher, and exits its topic if it was the last. */
  remove(watcher: PresenceWatcher): void {
    const { topic } = watcher;
    const watchers = this.#topics.get(topic)?.watchers;
    if (!watchers?.delete(watcher) || watchers.size > 0) return;
    this.#topics.delete(topic);
    if (this.#client.isOpen) this.#client.sendControl("__exit", { topic });
  }

  /** Enters all topics on a new connection. */
  handleOpen(): void {
    for (const topic of this.#topics.keys()) this.#sendEnter(topic);
  }

  /** Handles `__presence`. */
  handleReport(payload: unknown): void {
    const { topic, members, joined, left } = toRecord(payload);
    const entered = this.#topics.get(topic);
    // Changes that precede the list belong to an earlier `__enter`.
    const known = members === undefined ? entered?.members : parseMembers(members);
    if (entered === undefined || known === undefined) return;
    entered.members = [...subtractMembers(known, parseMembers(left)), ...parseMembers(joined)];
    for (const watcher of entered.watchers) watcher.onMembers(entered.members);
  }

  /** Ends the watchers of a topic with an error. */
  failTopic(topic: unknown, error: BusError): void {
    const watchers = this.#topics.get(topic)?.watchers ?? [];
    this.#topics.delete(topic);
    for (const watcher of watchers) watcher.onFailure(error);
  }

  /** Ends all watchers with an error, also later ones. */
  fail(error: BusError): void {
    this.#failure = error;
    for (const topic of this.#topics.keys()) this.failTopic(topic, error);
  }

  #sendEnter(topic: unknown): void {
    if (!this.#client.isOpen) return;
    if (!this.#client.lacksExtensions) return this.#client.sendControl("__enter", { topic }, PRESENCE_REF);
    const message = `cannot enter ${JSON.stringify(topic)}: ${formatMissingExtension("presence")}`;
    this.failTopic(topic, new BusError("unsupported", message));
  }
}
