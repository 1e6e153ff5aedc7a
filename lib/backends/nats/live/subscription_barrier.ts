/**
 * Finds out when all servers of a cluster know the subscriptions of a connection.
 *
 * A server answers a ping before the others have received a new subscription. That takes them some milliseconds, in
 * which an event that is published there is lost. But a server passes on subscriptions and events in order. So a
 * message to a second connection, at another server, shows that this server knows the earlier subscriptions.
 *
 * @module
 */
import { waitAtMost } from "../../../async/timers.ts";
import type { Timer } from "../../../time/clock.ts";
import type { ServerConnection } from "../server_connection.ts";
import { randomName } from "../subject.ts";

/**
 * Maximum time to wait for the other servers, in milliseconds. A server that has just failed does not answer. After an
 * outage, a server may need seconds for the subscriptions of all hubs.
 */
const PATIENCE_MS = 5000;

/**
 * Interval between repeats of a probe message, in milliseconds. The servers may not know the subscription of a new observer yet.
 */
const RESEND_MS = 50;

/** Time until the next attempt to connect to a server that was unreachable, in milliseconds. */
const RETRY_MS = 5000;

/** A connection to each server of a cluster, called its observer. */
export class SubscriptionBarrier {
  /** Resolves when it has connected to the servers that can be reached. */
  readonly ready: Promise<unknown>;
  readonly #subject = `_INBOX.${randomName()}`;
  /** The connections that have received the last probe message. */
  readonly #witnesses = new Set<ServerConnection>();
  readonly #connections = new Set<ServerConnection>();
  readonly #timers = new Set<Timer>();
  /** The observers that have yet to receive each message, and the callback for when all have. */
  readonly #expected = new Map<string, { readonly missing: Set<ServerConnection>; readonly resolve: () => void }>();
  #sent = 0;
  #closed = false;

  /** @param servers each connects to one server */
  constructor(servers: readonly (() => Promise<ServerConnection>)[]) {
    this.ready = Promise.all(servers.map((open) => this.#connect(open)));
  }

  /**
   * Waits until the servers know the subscriptions of a connection.
   *
   * @param connection has sent the subscriptions to its server
   */
  async learn(connection: ServerConnection): Promise<void> {
    const missing = new Set([...this.#witnesses].filter(({ isUp }) => isUp));
    const id = `${++this.#sent}`;
    const { promise, resolve } = Promise.withResolvers<void>();
    const send = () => connection.nats.isClosed() ? resolve() : connection.nats.publish(this.#subject, id);
    // Send the message even if no observer is responsive. A connection that receives it counts as responsive again.
    send();
    if (missing.size === 0) return;
    this.#expected.set(id, { missing, resolve });
    const timer = setInterval(send, RESEND_MS);
    await waitAtMost(PATIENCE_MS, promise);
    clearInterval(timer);
    this.#expected.delete(id);
    // These servers are stuck, or do not allow the messages. Do not wait for them again until a message of theirs
    // arrives.
    for (const witness of missing) this.#witnesses.delete(witness);
  }

  /** Closes the connections. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#timers.forEach(clearTimeout);
    await Promise.all(Array.from(this.#connections, (connection) => connection.close()));
  }

  async #connect(open: () => Promise<ServerConnection>): Promise<void> {
    try {
      const witness = await open();
      if (this.#closed) return await witness.close();
      this.#connections.add(witness);
      witness.nats.subscribe(this.#subject, {
        callback: (error, message) => {
          if (error === null) this.#heard(witness, message.string());
        },
      });
      // If the connection is lost meanwhile, the client restores it, with the subscription.
      await witness.nats.flush().catch(() => {});
      this.#witnesses.add(witness);
    } catch {
      if (this.#closed) return;
      const timer = setTimeout(() => {
        this.#timers.delete(timer);
        this.#connect(open);
      }, RETRY_MS);
      this.#timers.add(timer);
    }
  }

  #heard(witness: ServerConnection, id: string): void {
    this.#witnesses.add(witness);
    const expected = this.#expected.get(id);
    expected?.missing.delete(witness);
    if (expected?.missing.size === 0) expected.resolve();
  }
}
