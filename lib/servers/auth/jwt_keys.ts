/**
 * The keys of JSON Web Tokens that an operator provides in files: public keys, and secrets for HMAC. The two kinds stay
 * apart, so a token cannot have a public key used as a secret.
 *
 * @see https://www.rfc-editor.org/rfc/rfc7518#section-3
 * @module
 */
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { base64url, createLocalJWKSet, type JSONWebKeySet, type JWK } from "./jose.ts";
import { hasObviousVariable, isQuoted } from "./placeholders.ts";
import { TokensError } from "./tokens.ts";

/** A secret that the hub shares with the issuer of tokens. */
export interface SharedSecret {
  readonly bytes: Uint8Array;
  /** The algorithms for which the secret is long enough and declared. */
  readonly algorithms: readonly string[];
}

/** The keys of a JSON Web Key Set that are for signatures. */
export interface KeySet {
  readonly publicKeys: JWK[];
  readonly secrets: readonly SharedSecret[];
}

/** Minimum length of a secret for each algorithm: that of its hash (RFC 7518, 3.2). */
const MIN_SECRET_BYTES = new Map([["HS256", 32], ["HS384", 48], ["HS512", 64]]);
const MIN_RSA_BITS = 2048;

/** One algorithm for each type of key and each curve, to try on a key that names none. */
const DEFAULT_ALGORITHMS = ["RS256", "ES256", "ES384", "ES512", "EdDSA"];

/**
 * Parses a file with a secret. Its UTF-8 is the key, as in JWT libraries, without the line break at its end.
 *
 * @throws {TokensError} If the text is too short, or is not a secret.
 */
export function parseSecret(text: string): SharedSecret {
  // With a public key as the secret, every holder of that key could sign tokens.
  if (/-----BEGIN |"kty"/.test(text)) {
    throw new TokensError("cannot use the secret: it is a key in PEM or JSON; pass a JSON Web Key Set to --jwks");
  }
  if (isQuoted(text)) throw new TokensError("cannot use the secret: it is in quotes; write it without them");
  const secret = text.replace(/[\r\n]+$/, "");
  // `echo SECRET > FILE` of cmd.exe writes a space, which the issuer of the tokens would hardly have in its key.
  if (secret !== secret.trim()) {
    throw new TokensError("cannot use the secret: it begins or ends with a space; remove it");
  }
  if (hasObviousVariable(secret)) {
    throw new TokensError("cannot use the secret: it has an unexpanded variable; create one with openssl rand -hex 32");
  }
  return createSecret("the secret", new TextEncoder().encode(secret));
}

function createSecret(label: string, bytes: Uint8Array, declared?: string): SharedSecret {
  const weakest = declared ?? "HS256";
  const minBytes = MIN_SECRET_BYTES.get(weakest);
  if (minBytes === undefined) {
    throw new TokensError(
      `cannot use ${label}: ${weakest} is not an algorithm for a shared secret; use HS256, HS384 or HS512`,
    );
  }
  if (bytes.length < minBytes) {
    throw new TokensError(
      `cannot use ${label}: it has ${bytes.length} bytes, and ${weakest} needs ${minBytes}; ` +
        "create one with openssl rand -hex 32",
    );
  }
  const possible = [...MIN_SECRET_BYTES].filter(([, min]) => bytes.length >= min).map(([algorithm]) => algorithm);
  return { bytes, algorithms: declared === undefined ? possible : [declared] };
}

/**
 * Parses a JSON Web Key Set. Skips keys for encryption, which some providers list beside the others.
 *
 * @param onBadKey receives the error of a key that cannot verify tokens, which is then left out
 * @throws {TokensError} If the text is not a key set, or has such a key and there is no `onBadKey`.
 */
export async function parseKeySet(text: string, onBadKey?: (message: string) => void): Promise<KeySet> {
  // The message of a syntax error would quote the text, which may be a secret.
  const set = tryOrUndefined((): JSONWebKeySet => JSON.parse(text));
  if (set === undefined || tryOrUndefined(() => createLocalJWKSet(set)) === undefined) {
    throw new TokensError(
      'this is not a JSON Web Key Set: write {"keys":[...]}, or pass a secret to --jwt-secret-file',
    );
  }
  if (set.keys.length > 0 && set.keys.every(({ use }) => use === "enc")) {
    throw new TokensError("cannot use the keys: all are for encryption; add one for signatures");
  }
  const publicKeys: JWK[] = [];
  const secrets: SharedSecret[] = [];
  for (const [index, key] of set.keys.entries()) {
    const label = `the key ${JSON.stringify(key.kid ?? index + 1)}`;
    if (key.use === "enc") continue;
    try {
      if (key.kty === "oct") {
        const bytes = tryOrUndefined(() => base64url.decode(key.k ?? ""));
        if (bytes === undefined) throw new TokensError(`cannot use ${label}: its "k" is not base64url`);
        secrets.push(createSecret(label, bytes, key.alg));
      } else {
        await checkPublicKey(label, key);
        publicKeys.push(key);
      }
    } catch (error) {
      if (!(error instanceof TokensError) || onBadKey === undefined) throw error;
      onBadKey(error.message);
    }
  }
  return { publicKeys, secrets };
}

/** Imports a key as the library does for a token. The library itself would skip a bad key in silence. */
async function checkPublicKey(label: string, key: JWK): Promise<void> {
  if (key.d !== undefined) throw new TokensError(`cannot use ${label}: it is private; list only its public part`);
  const findKey = createLocalJWKSet({ keys: [key] });
  const algorithms = key.alg === undefined ? DEFAULT_ALGORITHMS : [key.alg];
  const { algorithm } = await Promise.any(algorithms.map((alg) => findKey({ alg }))).catch(() => {
    const kind = JSON.stringify(key, ["kty", "crv", "alg", "use", "key_ops"]);
    throw new TokensError(
      `cannot use ${label}: ${kind} is damaged or not supported; use RSA, P-256, P-384, P-521 or Ed25519 for signatures`,
    );
  });
  const bits: unknown = Reflect.get(algorithm, "modulusLength");
  if (typeof bits === "number" && bits < MIN_RSA_BITS) {
    throw new TokensError(`cannot use ${label}: it has ${bits} bits; use ${MIN_RSA_BITS} or more`);
  }
}

/**
 * Lists the secrets that may have signed a token; `undefined` if its algorithm needs a public key.
 *
 * @throws {TokensError} If the algorithm needs a secret, and there is none for it.
 */
export function selectSecrets(secrets: readonly SharedSecret[], algorithm: string): Uint8Array[] | undefined {
  const minBytes = MIN_SECRET_BYTES.get(algorithm);
  if (minBytes === undefined) return undefined;
  const matching = secrets.filter(({ algorithms }) => algorithms.includes(algorithm));
  if (matching.length > 0) return matching.map(({ bytes }) => bytes);
  throw new TokensError(`the hub has no secret for ${algorithm}; pass ${minBytes} bytes or more to --jwt-secret-file`);
}
