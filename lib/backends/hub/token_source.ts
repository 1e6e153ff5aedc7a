/**
 * The tokens that an application provides through a function. All connections of one transport share them.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";
import { RESPONSE_TIMEOUT_MS } from "../../platform/network/response_timeout.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import { realTime } from "../../platform/time/clock.ts";
import { SUBPROTOCOL_PATTERN } from "./address.ts";

/**
 * Returns a token for a hub, or `null` if the user has logged out. A client calls it before it connects, and when half
 * of the token's remaining lifetime has passed. If it throws or times out, the client retries with backoff.
 */
export type TokenProvider = () => string | null | Promise<string | null>;

/** The changing token of a transport. */
export interface TokenSource {
  /** The last token, if there has been one. */
  readonly current: string | undefined;
  /** The name in the first token, as the hub has reported it. The hub closes a connection that has another one. */
  user?: string;
  /**
   * Gets the next token. Concurrent callers share one call of the provider.
   *
   * @param signal cancels this caller's wait
   * @throws {BusError} With `forbidden` if the user has logged out, and with `unavailable` if the provider has failed.
   */
  refresh(signal?: AbortSignal): Promise<void>;
}

/** Wraps a provider with a timeout, and checks its results. */
export function createTokenSource(provider: TokenProvider): TokenSource {
  let current: string | undefined;
  let pendingCall: Promise<unknown> | undefined;

  async function callProvider(signal?: AbortSignal): Promise<unknown> {
    const call = pendingCall ??= Promise.resolve().then(() => provider());
    const { promise: cancelled, reject } = Promise.withResolvers<never>();
    const timer = realTime.setTimeout(() => reject(`no result within ${RESPONSE_TIMEOUT_MS} ms`), RESPONSE_TIMEOUT_MS);
    signal?.addEventListener("abort", reject);
    try {
      return await Promise.race([call, cancelled]);
    } catch (cause) {
      throw new BusError("unavailable", `the token function has failed: ${errorMessage(cause)}`, { cause });
    } finally {
      realTime.clearTimeout(timer);
      signal?.removeEventListener("abort", reject);
      if (pendingCall === call) pendingCall = undefined;
    }
  }

  return {
    get current() {
      return current;
    },
    async refresh(signal) {
      const token = await callProvider(signal);
      if (token === null) {
        current = undefined;
        throw new BusError("forbidden", "cannot get a token: the user has logged out; connect again after a login");
      }
      if (typeof token !== "string" || !SUBPROTOCOL_PATTERN.test(token)) {
        throw new BusError(
          "unavailable",
          "the token function has not returned a token; return its text alone, or null",
        );
      }
      current = token;
    },
  };
}
