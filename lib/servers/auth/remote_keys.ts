/**
 * The public keys of an identity provider at a URL. The remote key set of `jose` would lock users out: it drops its
 * keys after ten minutes of an outage, and ignores a new key for up to 30 s.
 *
 * @module
 */
import { sleep } from "../../platform/async/timers.ts";
import { createPublicError } from "../../platform/errors/bus_error.ts";
import { explainCertificateError, isNonTlsResponse } from "../../platform/network/certificates.ts";
import { explainProxyError, fetchWithProxy } from "../../platform/network/proxy.ts";
import { errorMessage, formatRootCause, ignoreIf, tryOrUndefined } from "../../platform/runtime/errors.ts";
import { realTime } from "../../platform/time/clock.ts";
import { createLocalJWKSet, errors, type JWSHeaderParameters } from "./jose.ts";

/** Finds the public key that the header of a token names. */
export type KeyFinder = (header: JWSHeaderParameters) => Promise<CryptoKey>;

/** Options of {@linkcode RemoteKeys}. */
interface RemoteKeysOptions {
  /** Additional certificates to trust, in PEM format. */
  readonly ca?: string;
  /** Called with the reason when the keys cannot be read, unless it is the same as the last time. */
  readonly onFailure?: (reason: string) => void;
}

const REFRESH_AFTER_MS = 10 * 60_000;
/**
 * Time after which keys that cannot be refreshed are discarded. An attacker who can block the URL must not keep a
 * withdrawn key valid for ever.
 */
const DISCARD_AFTER_MS = 24 * 3_600_000;
/** Minimum time between two fetches. Without it, the hub would send a request for each forged token. */
const FETCH_PAUSE_MS = 1000;
const FETCH_TIMEOUT_MS = 5000;
const MAX_KEYS_BYTES = 1024 * 1024;

/** A JSON Web Key Set at a URL. Its secrets are ignored, since others can read the URL, too. */
export class RemoteKeys {
  readonly #url: URL;
  readonly #options: RemoteKeysOptions;
  #keys: KeyFinder | undefined;
  #refreshAt = -Infinity;
  #discardAt = -Infinity;
  /** The earliest time of the next fetch, on the clock of `realTime.now()`. */
  #nextFetchAt = -Infinity;
  #fetching: Promise<void> | undefined;
  /** The reason, if the last fetch has failed. */
  #failure: string | undefined;

  constructor(url: string, options: RemoteKeysOptions = {}) {
    this.#url = new URL(url);
    this.#options = options;
  }

  /** Makes the next token fetch the keys. They stay in use if that fails. */
  markStale(): void {
    this.#refreshAt = -Infinity;
  }

  /**
   * Finds the key of a token. Fetches the keys if they are stale, or lack this one.
   *
   * @throws {BusError} If the provider may have the key, but cannot be asked.
   */
  readonly findKey: KeyFinder = async (header) => {
    if (Date.now() >= this.#discardAt) this.#keys = undefined;
    const isStale = Date.now() >= this.#refreshAt;
    // During an outage, a token with a known key must not wait for each timeout.
    if (this.#keys !== undefined && (!isStale || this.#failure !== undefined)) {
      if (isStale) this.#refresh();
      const key = await this.#findKnownKey(header);
      if (key !== undefined) return key;
    }
    await this.#refresh();
    const key = await this.#findKnownKey(header);
    if (key !== undefined) return key;
    if (this.#failure === undefined) throw new errors.JWKSNoMatchingKey();
    // Do not send the reason to the client, since the URL may contain a secret.
    throw createPublicError("unavailable", "cannot check the token now: the hub cannot read the keys; retry later");
  };

  async #findKnownKey(header: JWSHeaderParameters): Promise<CryptoKey | undefined> {
    return await this.#keys?.(header).catch(ignoreIf((error) => error instanceof errors.JWKSNoMatchingKey));
  }

  async #refresh(): Promise<void> {
    const pauseMs = this.#nextFetchAt - realTime.now();
    if (pauseMs > 0 && this.#failure !== undefined) return;
    await (this.#fetching ??= this.#fetchAfter(pauseMs));
  }

  async #fetchAfter(pauseMs: number): Promise<void> {
    if (pauseMs > 0) await sleep(pauseMs);
    try {
      this.#keys = await fetchKeys(this.#url, this.#options.ca);
      this.#refreshAt = Date.now() + REFRESH_AFTER_MS;
      this.#discardAt = Date.now() + DISCARD_AFTER_MS;
      this.#failure = undefined;
    } catch (error) {
      const reason = errorMessage(error);
      if (reason !== this.#failure) this.#options.onFailure?.(reason);
      this.#failure = reason;
    }
    this.#nextFetchAt = realTime.now() + FETCH_PAUSE_MS;
    this.#fetching = undefined;
  }
}

async function fetchKeys(url: URL, ca: string | undefined): Promise<KeyFinder> {
  const signal = AbortSignal.timeout(FETCH_TIMEOUT_MS);
  const headers = { accept: "application/json, application/jwk-set+json" };
  const { status, body } = await fetchWithProxy(url, { signal, headers, redirect: "manual" }, ca).catch((error) => {
    const nonTlsReason = isNonTlsResponse(error) ? "the server there does not speak TLS; correct the port" : undefined;
    const reason = explainCertificateError(error) ?? explainProxyError(url, error) ?? nonTlsReason ??
      formatRootCause(error);
    throw new Error(`cannot connect to ${url.host}: ${reason}`, { cause: error });
  });
  if (status !== 200) {
    // An unread body keeps its connection open.
    await body?.cancel();
    throw new Error(`${url.host} answers with status ${status}, not 200`);
  }
  const decoder = new TextDecoder();
  let text = "";
  let bytes = 0;
  for await (const chunk of body ?? []) {
    bytes += chunk.length;
    if (bytes > MAX_KEYS_BYTES) throw new Error(`the answer is longer than ${MAX_KEYS_BYTES} bytes`);
    text += decoder.decode(chunk, { stream: true });
  }
  const keys = tryOrUndefined(() => createLocalJWKSet(JSON.parse(text)));
  if (keys !== undefined) return keys;
  throw new Error("the answer is not a JSON Web Key Set; use the jwks_uri in the provider's OpenID configuration");
}
