/**
 * Verifies the signature of a webhook: GitHub's, which Bitbucket and Jira also use, or that of Standard Webhooks. Both
 * are an HMAC with SHA-256.
 *
 * @see https://docs.github.com/en/webhooks/using-webhooks/validating-webhook-deliveries
 * @see https://www.standardwebhooks.com
 * @module
 */
import { parseBase64 } from "../../platform/encoding/base64.ts";
import { HttpError } from "../../platform/network/http_error.ts";

/** Matches the prefix of a Standard Webhooks secret, before its key in base64. Supabase also shows the version. */
const STANDARD_SECRET_PREFIX = /^(?:v1,)?whsec_/;

/** Matches the prefix of a key for the asymmetric signatures of Standard Webhooks. */
const ASYMMETRIC_KEY_PREFIX = /^(?:v1a,)?wh[ps]k_/;

/** Matches the start of the text that Standard Webhooks signs: a delivery id and a timestamp. */
const STANDARD_PREAMBLE = /^[\w.:=+/-]{1,256}\.\d{10}\./;
const MAX_PREAMBLE_BYTES = 256 + ".1234567890.".length;

/** Maximum difference between a timestamp and the clock, in seconds. It limits the replay of a captured request. */
const TIMESTAMP_TOLERANCE_SECONDS = 300;

/** Maximum number of signatures that count in a request. Each takes a pass over the body. */
const MAX_SIGNATURES = 16;

const utf8 = new TextEncoder();

/** The signatures of a request, in the terms that both schemes share. */
interface Signatures {
  readonly values: readonly Uint8Array<ArrayBuffer>[];
  /** The text that is signed before the body. */
  readonly preamble: string;
}

/** A way to sign webhooks. */
export interface WebhookScheme {
  /** The header with the signatures. */
  readonly signatureHeader: string;
  /** The headers in which the senders of this scheme put the delivery id. */
  readonly idHeaders: readonly string[];
  /** The header with the time of signing, if the scheme signs one. */
  readonly timestampHeader?: string;
}

/**
 * The supported schemes, with those that sign the delivery id first. Svix sends Standard Webhooks under its own names.
 */
const SCHEMES: readonly WebhookScheme[] = [
  { signatureHeader: "webhook-signature", idHeaders: ["webhook-id"], timestampHeader: "webhook-timestamp" },
  { signatureHeader: "svix-signature", idHeaders: ["svix-id"], timestampHeader: "svix-timestamp" },
  { signatureHeader: "x-hub-signature-256", idHeaders: ["x-github-delivery"] },
  // Jira and Bitbucket. GitHub also sends this header, with SHA-1.
  { signatureHeader: "x-hub-signature", idHeaders: ["x-atlassian-webhook-identifier", "x-request-uuid"] },
];

/**
 * Returns the id that stays the same when a sender retries a delivery, if there is one.
 *
 * @param verifiedScheme the scheme of the verified signature. Only that scheme's id is read, so an added header cannot
 *   replace a signed id
 */
export function readDeliveryId(headers: Headers, verifiedScheme: WebhookScheme | undefined): string | undefined {
  const schemes = verifiedScheme === undefined ? SCHEMES : [verifiedScheme];
  // Clients and proxies also send `X-Request-UUID`, with a new value for each retry.
  const names = schemes.flatMap(({ idHeaders }) => idHeaders)
    .filter((name) => name !== "x-request-uuid" || !headers.has("idempotency-key"));
  return names.flatMap((name) => headers.get(name) || []).at(0);
}

/**
 * Verifies that a request is signed with one of several secrets.
 *
 * @param body the raw body, byte for byte as it was sent
 * @param secrets the secrets, in the form in which the sending service displays them
 * @param now the current time, in milliseconds since 1970
 * @returns the scheme of the signature
 * @throws {HttpError} If the signature is missing, wrong or out of date.
 */
export async function verifyWebhook(
  headers: Headers,
  body: Uint8Array,
  secrets: readonly string[],
  now = Date.now(),
): Promise<WebhookScheme> {
  const schemes = SCHEMES.filter(({ signatureHeader }) => headers.has(signatureHeader));
  if (schemes.length === 0) {
    throw createUnauthorizedError(
      "it has no signature; sign it with X-Hub-Signature-256, X-Hub-Signature or webhook-signature",
    );
  }
  for (const scheme of schemes) {
    if (!await hasValidSignature(parseSignatures(headers, scheme), body, secrets)) continue;
    if (scheme.timestampHeader !== undefined) checkTimestamp(headers, scheme.timestampHeader, now);
    return scheme;
  }
  const [{ signatureHeader }] = schemes;
  if (/^sha(?:1|384|512)=/i.test(headers.get(signatureHeader) ?? "")) {
    throw createUnauthorizedError(
      `its ${signatureHeader} does not use SHA-256; choose that in the sender, or use a token without a secret`,
    );
  }
  throw createUnauthorizedError(`its ${signatureHeader} is wrong; use the same secret in the sender and in the token`);
}

/** Returns why a secret cannot verify any webhook, with the remedy; `undefined` if it can. It quotes no secret. */
export function findSecretFault(secret: string): string | undefined {
  if (ASYMMETRIC_KEY_PREFIX.test(secret)) {
    return "the secret is a key for asymmetric signatures, which the hub does not verify; " +
      "use the sender's secret that begins with whsec_, or a token without a secret";
  }
  if (STANDARD_SECRET_PREFIX.test(secret) && decodeStandardKey(secret) === undefined) {
    return "the secret has no key in base64 after whsec_; copy it from the sender again";
  }
}

/** Returns the key in a secret of Standard Webhooks, whose prefix is optional; `undefined` if it is not base64. */
function decodeStandardKey(secret: string): Uint8Array<ArrayBuffer> | undefined {
  const key = parseBase64(secret.replace(STANDARD_SECRET_PREFIX, ""));
  return key?.length === 0 ? undefined : key;
}

function parseSignatures(headers: Headers, { signatureHeader, idHeaders, timestampHeader }: WebhookScheme): Signatures {
  const text = headers.get(signatureHeader) ?? "";
  if (timestampHeader === undefined) {
    const [, digits = ""] = /^sha256=([\da-f]{64})$/i.exec(text) ?? [];
    const value = Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));
    return { values: [value], preamble: "" };
  }
  // A sender that changes its secret signs with the old and the new one. Other versions than `v1` are not HMACs.
  const values = text.split(" ").filter((word) => word.startsWith("v1,")).slice(0, MAX_SIGNATURES)
    .flatMap((word) => parseBase64(word.slice("v1,".length)) ?? []);
  const preamble = `${headers.get(idHeaders[0]) ?? ""}.${headers.get(timestampHeader) ?? ""}.`;
  return { values, preamble };
}

async function hasValidSignature(
  signatures: Signatures,
  body: Uint8Array,
  secrets: readonly string[],
): Promise<boolean> {
  const preamble = utf8.encode(signatures.preamble);
  const signed = new Uint8Array(preamble.length + body.length);
  signed.set(preamble);
  signed.set(body, preamble.length);
  for (const bytes of listKeys(secrets, signed, preamble.length > 0)) {
    const key = await crypto.subtle.importKey("raw", bytes, { name: "HMAC", hash: "SHA-256" }, false, ["verify"]);
    // `verify` compares in constant time.
    for (const value of signatures.values) if (await crypto.subtle.verify("HMAC", key, value, signed)) return true;
  }
  return false;
}

/** Returns the keys with which a sender that shows one of these secrets may have signed a text. */
function listKeys(secrets: readonly string[], signed: Uint8Array, isStandard: boolean): Uint8Array<ArrayBuffer>[] {
  const decoded = isStandard ? secrets.flatMap((secret) => decodeStandardKey(secret) ?? []) : [];
  // The secret's own text is the key for GitHub, and for some senders of Standard Webhooks, such as Polar. The start of
  // the signed text keeps them apart. Otherwise, a signature of one scheme would pass for another body in the other.
  const hasPreamble = STANDARD_PREAMBLE.test(String.fromCharCode(...signed.subarray(0, MAX_PREAMBLE_BYTES)));
  return hasPreamble === isStandard ? [...decoded, ...secrets.map((secret) => utf8.encode(secret))] : decoded;
}

function checkTimestamp(headers: Headers, name: string, now: number): void {
  const text = headers.get(name) ?? "";
  if (/^\d+$/.test(text) && Math.abs(now / 1000 - Number(text)) <= TIMESTAMP_TOLERANCE_SECONDS) return;
  throw createUnauthorizedError(
    `its ${name} is not within ${TIMESTAMP_TOLERANCE_SECONDS} seconds of the hub's time; sign it again, or correct the clocks`,
  );
}

function createUnauthorizedError(reason: string): HttpError {
  return new HttpError(401, `cannot accept the webhook: ${reason}`);
}
