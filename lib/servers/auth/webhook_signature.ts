/**
 * Verifies the signature of a webhook: GitHub's, or that of Standard Webhooks. Both are an HMAC with SHA-256.
 *
 * @see https://docs.github.com/en/webhooks/using-webhooks/validating-webhook-deliveries
 * @see https://www.standardwebhooks.com
 * @module
 */
import { parseBase64 } from "../../platform/encoding/base64.ts";
import { HttpError } from "../../platform/network/http_error.ts";

/** The prefix of a Standard Webhooks secret. The key follows in base64. */
export const STANDARD_SECRET_PREFIX = "whsec_";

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
  /** Returns the key that a secret stands for; `undefined` if the secret is for the other scheme. */
  readonly decodeKey: (secret: string) => Uint8Array<ArrayBuffer> | undefined;
}

/** A way to sign webhooks. */
export interface WebhookScheme {
  /** The header with the signatures. */
  readonly signatureHeader: string;
  /** The header with the delivery id. */
  readonly idHeader: string;
  /** The header with the time of signing, if the scheme signs one. */
  readonly timestampHeader?: string;
}

/**
 * The supported schemes, with those that sign the delivery id first. Svix sends Standard Webhooks under its own names.
 */
const SCHEMES: readonly WebhookScheme[] = [
  { signatureHeader: "webhook-signature", idHeader: "webhook-id", timestampHeader: "webhook-timestamp" },
  { signatureHeader: "svix-signature", idHeader: "svix-id", timestampHeader: "svix-timestamp" },
  { signatureHeader: "x-hub-signature-256", idHeader: "x-github-delivery" },
];

/**
 * Returns the id that stays the same when a sender retries a delivery, if there is one.
 *
 * @param verifiedScheme the scheme of the verified signature. Only that scheme's id is read, so an added header cannot
 *   replace a signed id
 */
export function readDeliveryId(headers: Headers, verifiedScheme: WebhookScheme | undefined): string | undefined {
  const schemes = verifiedScheme === undefined ? SCHEMES : [verifiedScheme];
  return schemes.map(({ idHeader }) => headers.get(idHeader) || undefined).find((id) => id !== undefined);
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
    throw createUnauthorizedError("it has no signature; sign it with X-Hub-Signature-256, or with webhook-signature");
  }
  for (const scheme of schemes) {
    if (!await hasValidSignature(parseSignatures(headers, scheme), body, secrets)) continue;
    if (scheme.timestampHeader !== undefined) checkTimestamp(headers, scheme.timestampHeader, now);
    return scheme;
  }
  throw createUnauthorizedError(
    `its ${schemes[0].signatureHeader} is wrong; use the same secret in the sender and in the token`,
  );
}

/** Returns the key in a secret of Standard Webhooks; `undefined` if the secret has another form. */
export function decodeStandardKey(secret: string): Uint8Array<ArrayBuffer> | undefined {
  const key = secret.startsWith(STANDARD_SECRET_PREFIX)
    ? parseBase64(secret.slice(STANDARD_SECRET_PREFIX.length))
    : undefined;
  return key?.length === 0 ? undefined : key;
}

function parseSignatures(headers: Headers, { signatureHeader, idHeader, timestampHeader }: WebhookScheme): Signatures {
  const text = headers.get(signatureHeader) ?? "";
  if (timestampHeader === undefined) {
    const [, digits = ""] = /^sha256=([\da-f]{64})$/i.exec(text) ?? [];
    const value = Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));
    return { values: [value], preamble: "", decodeKey: (secret) => utf8.encode(secret) };
  }
  // A sender that changes its secret signs with the old and the new one. Other versions than `v1` are not HMACs.
  const values = text.split(" ").filter((word) => word.startsWith("v1,")).slice(0, MAX_SIGNATURES)
    .flatMap((word) => parseBase64(word.slice("v1,".length)) ?? []);
  const preamble = `${headers.get(idHeader) ?? ""}.${headers.get(timestampHeader) ?? ""}.`;
  return { values, preamble, decodeKey: decodeStandardKey };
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
  for (const bytes of secrets.flatMap((secret) => signatures.decodeKey(secret) ?? [])) {
    const key = await crypto.subtle.importKey("raw", bytes, { name: "HMAC", hash: "SHA-256" }, false, ["verify"]);
    // `verify` compares in constant time.
    for (const value of signatures.values) if (await crypto.subtle.verify("HMAC", key, value, signed)) return true;
  }
  return false;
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
