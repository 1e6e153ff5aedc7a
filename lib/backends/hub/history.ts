/**
 * The requests of a client for pages of stored events. The client sends an unanswered one again after a reconnect.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";
import type { SubscriptionsClient } from "./subscriptions.ts";
import { formatMissingExtension } from "./without_extensions.ts";

/** The beginning of the `ref` of each `__history`. */
export const HISTORY_REF_PREFIX = "history ";

interface PendingRequest {
  readonly payload: unknown;
  resolve(answer: unknown): void;
  reject(error: unknown): void;
}

/** The unanswered `__history` requests of one client. */
export class ClientHistory {
  readonly #client: SubscriptionsClient;
  readonly #pending = new Map<string, PendingRequest>();
  #lastRef = 0;
  #failure: BusError | undefined;

  constructor(client: SubscriptionsClient) {
    this.#client = client;
  }

  /**
   * Asks for a page. Waits as long as the hub is unreachable.
   *
   * @returns the payload of the hub's `__page`
   * @throws {BusError} If the hub refuses, or the client is closed.
   */
  async request(payload: unknown, signal?: AbortSignal): Promise<unknown> {
    signal?.throwIfAborted();
    if (this.#failure !== undefined) throw this.#failure;
    const ref = `${HISTORY_REF_PREFIX}${++this.#lastRef}`;
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    const abort = () => reject(signal?.reason);
    signal?.addEventListener("abort", abort);
    this.#pending.set(ref, { payload, resolve, reject });
    try {
      if (this.#client.isOpen) this.#send(ref, payload);
      return await promise;
    } finally {
      this.#pending.delete(ref);
      signal?.removeEventListener("abort", abort);
    }
  }

  /** Sends all requests on a new connection. */
  handleOpen(): void {
    for (const [ref, { payload }] of this.#pending) this.#send(ref, payload);
  }

  /** Settles a request with the payload of its answer, or with an error. */
  settle(ref: unknown, result: unknown): void {
    const request = this.#pending.get(String(ref));
    if (result instanceof BusError) request?.reject(result);
    else request?.resolve(result);
  }

  /** Rejects all requests, also later ones. */
  fail(error: BusError): void {
    this.#failure = error;
    for (const { reject } of this.#pending.values()) reject(error);
  }

  #send(ref: string, payload: unknown): void {
    if (!this.#client.lacksExtensions) return this.#client.sendControl("__history", payload, ref);
    this.settle(
      ref,
      new BusError("unsupported", `cannot read older events: ${formatMissingExtension("stored events")}`),
    );
  }
}
