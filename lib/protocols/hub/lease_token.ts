/**
 * Encodes a lease as a URL path segment. The token needs no signature: the group compares each part with its own
 * record.
 *
 * @module
 */
import type { JobLease } from "../../core/work/job.ts";
import { decodeBase64, encodeBase64 } from "../../platform/encoding/base64.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";

/** Formats a lease in base64url. */
export function formatLeaseToken({ secret, id, topic }: JobLease): string {
  const bytes = new TextEncoder().encode(JSON.stringify([secret, id, topic]));
  return encodeBase64(bytes).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

/** Parses a token. Returns `undefined` for any other text. */
export function parseLeaseToken(token: string): JobLease | undefined {
  return tryOrUndefined(() => {
    const bytes = decodeBase64(token.replaceAll("-", "+").replaceAll("_", "/"));
    const [secret, id, topic] = JSON.parse(new TextDecoder().decode(bytes));
    return [secret, id, topic].every((part) => typeof part === "string") ? { secret, id, topic } : undefined;
  });
}
