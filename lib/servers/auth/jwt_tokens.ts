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
import { BoundedMap } from "../../platform/runtime/bounded_map.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { Access, type TokenVerifier } from "./access.ts";
import { createLocalJWKSet, decodeProtectedHeader, errors, type JWTPayload, jwtVerify } from "./jose.ts";
import { type KeySet, selectSecrets, type SharedSecret } from "./jwt_keys.ts";
import type { KeyFinder, RemoteKeys } from "./remote_keys.ts";
import { parsePermissions, TokensError } from "./tokens.ts";

/** Options of {@linkcode JwtTokens}. */
export interface JwtOptions {
  /** A JSON Web Key Set, from a file or at a URL. */
  readonly keys?: KeySet | RemoteKeys;
  /** A shared secret for HMAC, besides those in `keys`. */
  readonly secret?: SharedSecret;
  /** The audience that a token must name. So the hub refuses tokens for other services. */
  readonly audience: string;
  /** The issuer that a token must name, if any. */
  readonly issuer?: string;
  /** Name of the claim with the permissions, or its path, such as `app_metadata.ollie`. */
  readonly claim: string;
  /** The names in the file of tokens. A user who signs up under one of them must not become that client. */
  readonly reservedNames?: ReadonlySet<string>;
}

/** Maximum number of cached tokens. Checking a token takes much longer than finding it. */
const MAX_CACHED_TOKENS = 10_000;

/** Time until a cached token is checked again, since the provider may have withdrawn its key. */
const CACHE_MS = 60_000;

/** Maximum lead of the issuer's clock. It applies only to `nbf`: no token outlives its `exp`. */
const MAX_CLOCK_LEAD_SECONDS = 60;

/**
 * Smallest time claim that is taken for milliseconds by mistake: the year 2001 in milliseconds, or 33658 in seconds.
 */
const MIN_EPOCH_MS = 1e12;

/** The form of a signed token, and of an encrypted one. */
const JWT_PATTERN = /^[\w-]+\.[\w-]+\.[\w-]+$/;
const JWE_PATTERN = /^eyJ[\w-]+(?:\.[\w-]*){4}$/;

/** Matches a client's name, which is one word in logs, headers and keys. OpenID Connect has the same maximum length. */
const NAME_PATTERN = /^[^\s\p{Cc}\p{Cs}]+$/u;
const MAX_NAME_LENGTH = 255;

/** Checks JSON Web Tokens. */
export class JwtTokens implements TokenVerifier {
  readonly #options: JwtOptions;
  readonly #findKey: KeyFinder;
  readonly #secrets: readonly SharedSecret[];
  readonly #cache = new BoundedMap<string, { readonly access: Access; readonly until: number }>(MAX_CACHED_TOKENS);

  constructor(options: JwtOptions) {
    this.#options = options;
    const { keys = { publicKeys: [], secrets: [] }, secret = [] } = options;
    this.#secrets = ("findKey" in keys ? [] : keys.secrets).concat(secret);
    this.#findKey = "findKey" in keys ? keys.findKey : createLocalJWKSet({ keys: keys.publicKeys });
  }

  async authenticate(token: string, onRefused?: (reason: string) => void): Promise<Access | undefined> {
    const cached = this.#cache.get(token);
    if (cached !== undefined && cached.until > Date.now()) return cached.access;
    try {
      // Auth0 issues such a token to an application that names no audience.
      if (JWE_PATTERN.test(token)) {
        throw new TokensError("it is encrypted; request a signed one for the hub's audience");
      }
      if (!JWT_PATTERN.test(token)) return undefined;
      const access = parseClaims(await this.#verifySignature(token), this.#options);
      this.#cache.set(token, { access, until: Math.min(access.expires ?? 0, Date.now() + CACHE_MS) });
      return access;
    } catch (error) {
      if (error instanceof BusError) throw error;
      onRefused?.(explainRefusal(error));
      return undefined;
    }
  }

  async #verifySignature(token: string): Promise<JWTPayload> {
    // The library has one tolerance for both times, so `checkTimes` compares them.
    const checks = { requiredClaims: ["exp", "sub"], clockTolerance: Number.MAX_SAFE_INTEGER };
    for (const key of await this.#listKeys(token)) {
      try {
        return (await jwtVerify(token, key, checks)).payload;
      } catch (error) {
        if (!(error instanceof errors.JWSSignatureVerificationFailed)) throw error;
      }
    }
    throw new errors.JWSSignatureVerificationFailed();
  }

  /** Lists the keys that may have signed a token. During a rotation there are several, unless a `kid` names one. */
  async #listKeys(token: string): Promise<readonly (CryptoKey | Uint8Array)[]> {
    const header = tryOrUndefined(() => decodeProtectedHeader(token));
    if (header?.alg === undefined) throw new TokensError("its header is not that of a JSON Web Token");
    try {
      return selectSecrets(this.#secrets, header.alg) ?? [await this.#findKey(header)];
    } catch (error) {
      if (error instanceof errors.JWKSMultipleMatchingKeys) return await Array.fromAsync(error);
      throw error;
    }
  }
}

function explainRefusal(error: unknown): string {
  // This message of the library may quote the unsigned header, which must not reach a log.
  if (error instanceof errors.JOSENotSupported) return 'its "alg" or "crit" is not supported';
  if (error instanceof TokensError || error instanceof errors.JOSEError) return error.message;
  // The library throws plain errors for such a key, which only a URL can supply.
  return "its key is damaged or too short";
}

/**
 * Checks the claims of a token whose signature is right.
 *
 * @throws {TokensError} If a claim is wrong.
 */
function parseClaims(payload: JWTPayload, { audience, issuer, claim, reservedNames }: JwtOptions): Access {
  const { sub, iss, nbf = 0, exp = 0 } = payload;
  // An access token of Cognito names its application in another claim.
  const aud = payload.aud ?? (payload.token_use === "access" ? payload.client_id : undefined);
  if (![aud].flat().includes(audience)) throw createMismatchError("aud", aud, "--jwt-audience");
  if (issuer !== undefined && iss !== issuer) throw createMismatchError("iss", iss, "--jwt-issuer");
  checkTimes(nbf, exp);
  if (typeof sub !== "string" || sub.length > MAX_NAME_LENGTH || !NAME_PATTERN.test(sub)) {
    throw new TokensError(`the claim "sub" must be a string of 1 to ${MAX_NAME_LENGTH} characters without white space`);
  }
  if (reservedNames?.has(sub)) {
    throw new TokensError('the claim "sub" names a user of the --tokens file; rename one of the two users');
  }
  return new Access({ name: sub, expires: exp * 1000, ...parsePermissions(readPermissions(payload, claim)) });
}

function createMismatchError(claim: string, value: unknown, option: string): TokensError {
  return new TokensError(`the claim "${claim}" is ${JSON.stringify(value) ?? "missing"}; it must match ${option}`);
}

function checkTimes(nbf: number, exp: number): void {
  for (const [claim, time] of Object.entries({ exp, nbf })) {
    if (time >= MIN_EPOCH_MS) throw new TokensError(`the claim "${claim}" is in milliseconds; issue it in seconds`);
  }
  const now = Date.now() / 1000;
  const remedy = "compare the clocks of the issuer and the hub";
  if (exp <= now) throw new TokensError(`it has expired; if it was just issued, ${remedy}`);
  if (nbf > now + MAX_CLOCK_LEAD_SECONDS) {
    throw new TokensError(`the claim "nbf" is ${Math.ceil(nbf - now)} s in the future; ${remedy}`);
  }
}

/** Reads the words of a claim. A token without any is refused, since a provider also has users of other services. */
function readPermissions(payload: JWTPayload, claim: string): string[] {
  // The whole name comes first: Auth0's claims are URLs, with dots.
  const value = payload[claim] ?? claim.split(".").reduce<unknown>((parent, name) => Object(parent)[name], payload);
  const items: unknown = typeof value === "string" ? value.split(/\s+/) : value ?? [];
  if (!Array.isArray(items) || !items.every((item) => typeof item === "string")) {
    throw new TokensError(`the claim ${JSON.stringify(claim)} is neither a string nor an array of strings`);
  }
  const words = items.filter((word) => word !== "");
  if (words.length === 0) throw new TokensError(`the claim ${JSON.stringify(claim)} is missing or empty`);
  // An array of roles also has those of other services. In a string, a stray word may be the rest of a topic.
  const permissions = words.filter((word) => word === "link" || word.includes("="));
  return Array.isArray(value) && permissions.length > 0 ? permissions : words;
}
