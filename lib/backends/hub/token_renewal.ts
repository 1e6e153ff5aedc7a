/**
 * Renews the token of a client on its open connection, so that no subscription is interrupted.
 *
 * The hub reports the remaining lifetime of each token. So the client neither reads the token nor trusts its own clock.
 *
 * @module
 */
import { computeBackoffMs, sleep } from "../../platform/async/timers.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { MAX_TIMER_MS } from "../../platform/time/clock.ts";
import { toRecord } from "../../protocols/hub/envelope.ts";
import type { TokenSource } from "./token_source.ts";

/** `ref` of an `__authenticate`. */
export const AUTHENTICATE_REF = "authenticate";

/** Minimum time between two renewals, in milliseconds. A provider may return one token until that has expired. */
const MIN_RENEWAL_INTERVAL_MS = 250;

/** The client as its {@linkcode TokenRenewal} sees it. */
export interface RenewingClient {
  /** Sends an `__authenticate` with this payload. */
  authenticate(payload: object): void;
  /** An attempt has failed, and another one follows. */
  onError(error: BusError): void;
  /** The user has logged out. */
  onLogout(error: BusError): void;
}

/** The renewals of one client, on all its connections. */
export class TokenRenewal {
  readonly #tokens: TokenSource;
  readonly #client: RenewingClient;
  #answer: PromiseWithResolvers<unknown> | undefined;

  constructor(tokens: TokenSource, client: RenewingClient) {
    this.#tokens = tokens;
    this.#client = client;
  }

  /** Gets the next token, and returns whether that has succeeded. Reports a failure, unless the signal is aborted. */
  async refresh(signal: AbortSignal): Promise<boolean> {
    try {
      await this.#tokens.refresh(signal);
      return !signal.aborted;
    } catch (error) {
      if (!(error instanceof BusError)) throw error;
      if (signal.aborted) return false;
      if (error.code === "forbidden") this.#client.onLogout(error);
      else this.#client.onError(error);
      return false;
    }
  }

  /** Sends the current token at once, and then renews it until the signal reports the end of the connection. */
  async run(signal: AbortSignal): Promise<void> {
    let lifetimeMs = await this.#authenticate();
    let failures = 0;
    while (lifetimeMs !== Infinity) {
      if (lifetimeMs !== undefined) failures = 0;
      // The other half is left for retries, and for the throttled timers of a background tab.
      const delayMs = lifetimeMs === undefined ? computeBackoffMs(failures++) : lifetimeMs / 2;
      await sleep(Math.min(Math.max(delayMs, MIN_RENEWAL_INTERVAL_MS), MAX_TIMER_MS), signal);
      if (signal.aborted) return;
      lifetimeMs = await this.refresh(signal) ? await this.#authenticate() : undefined;
    }
  }

  /** Handles the hub's answer: the payload of `__authenticated`, or a `BusError`. */
  handleAnswer(answer: unknown): void {
    this.#answer?.resolve(answer);
  }

  /** Sends the current token. Returns its remaining lifetime in milliseconds; `undefined` if the hub refuses it. */
  async #authenticate(): Promise<number | undefined> {
    this.#answer = Promise.withResolvers();
    this.#client.authenticate({ token: this.#tokens.current, name: this.#tokens.user });
    const answer = await this.#answer.promise;
    if (answer instanceof BusError) {
      // Such a server checks a token only when the client connects.
      if (answer.code === "unsupported") return Infinity;
      this.#client.onError(answer);
      return undefined;
    }
    const { name, expires_in_ms: lifetimeMs } = toRecord(answer);
    this.#tokens.user ??= name;
    return typeof lifetimeMs === "number" ? lifetimeMs : Infinity;
  }
}
