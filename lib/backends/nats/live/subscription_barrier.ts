/**
 * Finds out when all servers of a cluster know the subscriptions of a connection.
 *
 * A server answers a ping before the others have received a new subscription. That takes them some milliseconds, in
 * which an event that is published there is lost. But a server passes on subscriptions and events in order. So a
 * message to a second connection, at another server, shows that this server knows the earlier subscriptions.
 *
 * @module
 */
import { waitAtMost } from "../../../platform/async/timers.ts";
import { realTime, type Timer } from "../../../platform/time/clock.ts";
import type { ServerConnection } from "../server_connection.ts";
import { createRandomName } from "../subject.ts";

/**
 * Maximum time to wait for the other servers, in milliseconds. A server that has just failed does not answer. After an
 * outage, a server may need seconds for the subscriptions of all hubs.
 */
const PROPAGATION_TIMEOUT_MS = 5000;

/**
 * Interval between repeats of a probe message, in milliseconds. The servers may not know the subscription of a new
 * observer yet.
 */
const RESEND_INTERVAL_MS = 50;

/** Time until the next attempt to connect to a server that was unreachable, in milliseconds. */
const RECONNECT_DELAY_MS = 5000;

/** A connection to each server of a cluster, called its observer. */
export class SubscriptionBarrier {
  /** Resolves when the barrier has connected to the servers that can be reached. */
  readonly ready: Promise<unknown>;
  readonly #subject = `_INBOX.${createRandomName()}`;
  /** The connections that have received the last probe message. */
  readonly #responsiveObservers = new Set<ServerConnection>();
  readonly #observers = new Set<ServerConnection>();
  readonly #timers = new Set<Timer>();
  /** The observers that have yet to receive each message, and the callback for when all have. */
  readonly #pendingProbes = new Map<
    string,
    { readonly missing: Set<ServerConnection>; readonly resolve: () => void }
  >();
  #probeCount = 0;
  #isClosed = false;

  /** @param connectors one function for each server, which connects to it */
  constructor(connectors: readonly (() => Promise<ServerConnection>)[]) {
    this.ready = Promise.all(connectors.map((open) => this.#connect(open)));
  }

  /**
   * Waits until the servers know the subscriptions of a connection.
   *
   * @param connection a connection that has already sent its subscriptions to its server
   */
  async waitForPropagation(connection: ServerConnection): Promise<void> {
    const missing = new Set([...this.#responsiveObservers].filter(({ isConnected }) => isConnected));
    const id = `${++this.#probeCount}`;
    const { promise, resolve } = Promise.withResolvers<void>();
    const send = () => connection.nats.isClosed() ? resolve() : connection.nats.publish(this.#subject, id);
    // Send the message even if no observer is responsive. A connection that receives it counts as responsive again.
    send();
    if (missing.size === 0) return;
    this.#pendingProbes.set(id, { missing, resolve });
    const timer = realTime.setInterval(send, RESEND_INTERVAL_MS);
    await waitAtMost(PROPAGATION_TIMEOUT_MS, promise);
    realTime.clearInterval(timer);
    this.#pendingProbes.delete(id);
    // These servers are stuck, or do not allow the messages. Do not wait for them again until a message of theirs
    // arrives.
    for (const observer of missing) this.#responsiveObservers.delete(observer);
  }

  /** Closes the connections. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timers.forEach(realTime.clearTimeout);
    await Promise.all(Array.from(this.#observers, (connection) => connection.close()));
  }

  async #connect(open: () => Promise<ServerConnection>): Promise<void> {
    try {
      const observer = await open();
      if (this.#isClosed) return await observer.close();
      this.#observers.add(observer);
      observer.nats.subscribe(this.#subject, {
        callback: (error, message) => {
          if (error === null) this.#receiveProbe(observer, message.string());
        },
      });
      // If the connection is lost meanwhile, the client restores it, with the subscription.
      await observer.nats.flush().catch(() => {});
      this.#responsiveObservers.add(observer);
    } catch {
      if (this.#isClosed) return;
      const timer = realTime.setTimeout(() => {
        this.#timers.delete(timer);
        this.#connect(open);
      }, RECONNECT_DELAY_MS);
      this.#timers.add(timer);
    }
  }

  #receiveProbe(observer: ServerConnection, id: string): void {
    this.#responsiveObservers.add(observer);
    const probe = this.#pendingProbes.get(id);
    probe?.missing.delete(observer);
    if (probe?.missing.size === 0) probe.resolve();
  }
}
