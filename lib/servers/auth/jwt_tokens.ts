/**
 * Tokens of an identity provider: JSON Web Tokens, checked with the provider's public keys or a shared secret.
 *
 * The claim `sub` is the name of the client. Another claim has its permissions, as the words of a line in a file of
 * tokens.
 *
 * @see https://www.rfc-editor.org/rfc/rfc7519
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";
import { explainCertificateError, isNonTlsResponse } from "../../platform/network/certificates.ts";
import { explainProxyError, fetchWithProxy } from "../../platform/network/proxy.ts";
import { errorMessage, formatRootCause, tryOrUndefined } from "../../platform/runtime/errors.ts";
import { Access, type TokenVerifier } from "./access.ts";
import {
  createLocalJWKSet,
  createRemoteJWKSet,
  customFetch,
  decodeProtectedHeader,
  errors,
  type JWTPayload,
  jwtVerify,
  type JWTVerifyGetKey,
} from "./jose.ts";
import { type KeySet, selectSecrets, type SharedSecret } from "./jwt_keys.ts";
import { parsePermissions, TokensError } from "./tokens.ts";

/** Options of {@linkcode JwtTokens}. */
export interface JwtOptions {
  /**
   * A JSON Web Key Set, or its URL. The hub reads a URL again when a token names an unknown key. It uses only the public
   * keys there, since others can read the URL, too.
   */
  readonly keys?: KeySet | { readonly url: string };
  /** A further secret. */
  readonly secret?: SharedSecret;
  /** Further certificates to trust at that URL, PEM. */
  readonly ca?: string;
  /** The audience that a token must name. So the hub refuses tokens for other services. */
  readonly audience: string;
  /** The issuer that a token must name, if any. */
  readonly issuer?: string;
  /** Name of the claim with the permissions. */
  readonly claim: string;
  /** Is called with the reason when a token is refused, or when the keys cannot be read. */
  readonly onRefused?: (reason: string) => void;
  /** Is called with the reason when the keys cannot be read, unless it is the same as the last time. */
  readonly onKeysFailed?: (reason: string) => void;
}

/** Maximum number of cached tokens. Checking a token takes much longer than finding it. */
const MAX_CACHED_TOKENS = 10_000;

/** Maximum bytes of the keys at a URL. */
const MAX_KEYS_BYTES = 1024 * 1024;

/**
 * How long the hub waits after it could not read the keys, in milliseconds. Otherwise it would ask again for each
 * forged token.
 */
const KEY_FETCH_COOLDOWN_MS = 1000;

const EXPIRED_REASON = "it has expired";

/** The form of a signed token. */
const JWT_PATTERN = /^[\w-]+\.[\w-]+\.[\w-]+$/;

/** Codes of errors in reading the keys. They say nothing about the token. */
const KEY_FETCH_ERROR_CODES: readonly string[] = [
  errors.JWKSTimeout.code,
  errors.JWKSInvalid.code,
  errors.JOSEError.code,
];

/** Checks JSON Web Tokens. */
export class JwtTokens implements TokenVerifier {
  readonly #options: JwtOptions;
  readonly #keys: JWTVerifyGetKey;
  readonly #secrets: readonly SharedSecret[];
  readonly #cache = new Map<string, Access>();
  /** When the hub may read the keys again after a failure, on the clock of `performance.now()`. */
  #nextKeyFetchAt = -Infinity;
  /** Why the hub could not read the keys, until it has checked a token again. */
  #keyFetchFailure: string | undefined;
  /**
   * Returns the cached tokens, the oldest first. Every removal uses this one iterator. A `Map` keeps the slots of
   * removed tokens for a while, and a new iterator would have to skip thousands of them for each new token.
   */
  readonly #evictionOrder = this.#cache.keys();

  /** @param options the keys, and the required claims */
  constructor(options: JwtOptions) {
    this.#options = options;
    const { keys = { publicKeys: [], secrets: [] }, secret = [] } = options;
    this.#secrets = ("url" in keys ? [] : keys.secrets).concat(secret);
    this.#keys = "url" in keys
      ? createRemoteJWKSet(new URL(keys.url), {
        [customFetch]: (url: string, request: RequestInit) => {
          if (performance.now() < this.#nextKeyFetchAt) {
            return Promise.reject(new Error("the last attempt has just failed"));
          }
          return fetchKeys(new URL(url), request, options.ca);
        },
      })
      : createLocalJWKSet({ keys: keys.publicKeys });
  }

  async authenticate(token: string, onRefused?: (reason: string) => void): Promise<Access | undefined> {
    if (!JWT_PATTERN.test(token)) return undefined;
    const cached = this.#cache.get(token);
    if ((cached?.expires ?? 0) > Date.now()) return cached;
    const access = await this.#verify(token);
    if (typeof access === "string") {
      this.#options.onRefused?.(access);
      onRefused?.(access);
      return undefined;
    }
    this.#cache.set(token, access);
    if (this.#cache.size > MAX_CACHED_TOKENS) this.#cache.delete(this.#evictionOrder.next().value ?? "");
    return access;
  }

  /** Returns the permissions of a token, or its fault. */
  async #verify(token: string): Promise<Access | string> {
    const { claim, onRefused } = this.#options;
    try {
      const payload = await this.#verifyClaims(token);
      this.#keyFetchFailure = undefined;
      const access = parseAccessClaims(payload, claim);
      // The library compares whole seconds, and `exp` may have a fraction.
      return (access.expires ?? 0) > Date.now() ? access : EXPIRED_REASON;
    } catch (error) {
      if (!(error instanceof TokensError || error instanceof errors.JOSEError) || isKeyFetchError(error)) {
        if (performance.now() >= this.#nextKeyFetchAt) this.#recordFailure(errorMessage(error));
        onRefused?.(`cannot read the keys: ${errorMessage(error)}`);
        // Do not send the reason to the client, since the URL of the keys may contain a secret.
        throw new BusError("unavailable", "cannot check the token now: the hub cannot read the keys; retry later", {
          cause: error,
        });
      }
      if (error instanceof errors.JWTExpired) return EXPIRED_REASON;
      // This message of the library may quote the unsigned header, which must not reach a log.
      return error instanceof errors.JOSENotSupported ? 'its "alg" or "crit" is not supported' : error.message;
    }
  }

  async #verifyClaims(token: string): Promise<JWTPayload> {
    const { audience, issuer } = this.#options;
    const checks = { audience, issuer, requiredClaims: ["exp", "sub"] };
    const secrets = selectSecrets(this.#secrets, tryOrUndefined(() => decodeProtectedHeader(token).alg) ?? "");
    if (secrets === undefined) return (await jwtVerify(token, this.#keys, checks)).payload;
    // There are several while the operator rotates them, and few issuers name theirs by a `kid`.
    for (const secret of secrets) {
      try {
        return (await jwtVerify(token, secret, checks)).payload;
      } catch (error) {
        if (!(error instanceof errors.JWSSignatureVerificationFailed)) throw error;
      }
    }
    throw new errors.JWSSignatureVerificationFailed();
  }

  #recordFailure(reason: string): void {
    this.#nextKeyFetchAt = performance.now() + KEY_FETCH_COOLDOWN_MS;
    if (reason !== this.#keyFetchFailure) this.#options.onKeysFailed?.(reason);
    this.#keyFetchFailure = reason;
  }
}

function isKeyFetchError(error: Error): boolean {
  return error instanceof errors.JOSEError && KEY_FETCH_ERROR_CODES.includes(error.code);
}

/** Fetches keys. The library would read an endless answer for five seconds, and keep more than a gigabyte. */
async function fetchKeys(url: URL, options: RequestInit, ca: string | undefined): Promise<Response> {
  const response = await fetchWithProxy(url, options, ca).catch((error) => {
    const nonTlsReason = isNonTlsResponse(error) ? "the server there does not speak TLS; correct the port" : undefined;
    const reason = explainCertificateError(error) ?? explainProxyError(url, error) ?? nonTlsReason ??
      formatRootCause(error);
    throw new Error(`cannot connect to ${url.host}: ${reason}`, { cause: error });
  });
  if (response.status !== 200) {
    // The library does not read this body, and an unread one keeps its connection open.
    await response.body?.cancel();
    return new Response(null, { status: response.status });
  }
  let bytes = 0;
  const sizeLimiter = new TransformStream<Uint8Array<ArrayBuffer>, Uint8Array<ArrayBuffer>>({
    transform(chunk, controller) {
      bytes += chunk.length;
      if (bytes > MAX_KEYS_BYTES) throw new Error(`the answer is longer than ${MAX_KEYS_BYTES} bytes`);
      controller.enqueue(chunk);
    },
  });
  return new Response(response.body?.pipeThrough(sizeLimiter), response);
}

/**
 * Reads the permissions in a token. A token without permissions is refused, since a provider also has users of other
 * services.
 *
 * @throws {TokensError} If there are none, or one cannot be read.
 */
function parseAccessClaims(payload: JWTPayload, claim: string): Access {
  const { sub, exp = 0, [claim]: value } = payload;
  // The name is one word in logs, headers and keys.
  if (typeof sub !== "string" || !/^[^\s\p{Cc}\p{Cs}]+$/u.test(sub)) {
    throw new TokensError('the claim "sub" is not the name of a client');
  }
  const items: unknown = typeof value === "string" ? value.split(/\s+/) : value ?? [];
  if (!Array.isArray(items) || !items.every((item) => typeof item === "string")) {
    throw new TokensError(`the claim ${JSON.stringify(claim)} is neither a string nor an array of strings`);
  }
  const words = items.filter((word) => word !== "");
  if (words.length === 0) throw new TokensError(`the claim ${JSON.stringify(claim)} is missing or empty`);
  return new Access({ name: sub, expires: exp * 1000, ...parsePermissions(words) });
}
