/** The core of the clients, with its callbacks recorded. Only it has timeouts that a test can shorten. */
import { HubClient, type HubClientOptions } from "../../../lib/backends/hub/hub_client.ts";
import type { ClientSubscription, Subscriber } from "../../../lib/backends/hub/subscriptions.ts";
import { toTransport, type Transport } from "../../../lib/backends/hub/transport.ts";
import { within } from "../../support/deadline.ts";

/** A client whose callbacks are recorded, one line each. */
export class Recorder implements AsyncDisposable {
  readonly client: HubClient;
  readonly told: string[] = [];
  /** The lines of the events alone. */
  readonly events: string[] = [];
  readonly #subscriptions = new Map<string, ClientSubscription>();
  #waiting: (() => void) | undefined;

  constructor(hub: string | Transport, options: HubClientOptions = {}) {
    this.client = new HubClient(toTransport(hub, {}), { ...options, timing: { retryMs: 1, ...options.timing } });
    this.client.observers.add({
      onOpen: () => this.#record("opened"),
      onDisconnect: ({ reason }) => this.#record(`ended: ${reason}`),
      onGap: (reason) => this.#record(`missed: ${reason}`),
    });
  }

  subscribe(filter: string, from?: Subscriber["from"]): void {
    const subscription = this.client.subscriptions.add({
      filters: [filter],
      from,
      onEvent: ({ topic, envelope }) => {
        const line = `${topic} ${JSON.stringify(envelope.payload)}`;
        this.events.push(line);
        this.#record(line);
      },
      onFailure: ({ code }) => code === "closed" || this.#record(`refused ${filter}: ${code}`),
    });
    this.#subscriptions.set(filter, subscription);
  }

  unsubscribe(filter: string): void {
    const subscription = this.#subscriptions.get(filter);
    if (subscription !== undefined) this.client.subscriptions.remove(subscription);
    this.#subscriptions.delete(filter);
  }

  async waitUntilSubscribed(): Promise<void> {
    await Promise.all(Array.from(this.#subscriptions.values(), ({ ready }) => ready));
  }

  /** Waits for a line with a prefix. */
  async until(line: string): Promise<void> {
    while (!this.told.some((told) => told.startsWith(line))) {
      await within(new Promise<void>((resolve) => this.#waiting = resolve), line);
    }
  }

  #record(line: string): void {
    this.told.push(line);
    this.#waiting?.();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.client.close();
  }
}
