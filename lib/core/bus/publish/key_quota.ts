/**
 * The quota on a user's lasting keys, which retention does not limit. A server names the quota in each publish, and the
 * store counts. So the count survives a restart, all servers share it, and a repeat passes even if the quota is full.
 *
 * @module
 */
import { BusError, markPublic } from "../../../platform/errors/bus_error.ts";
import type { RawPublishOptions } from "../bus.ts";

/** An opaque id of a user, and the maximum number of that user's keys. */
export type KeyQuota = NonNullable<RawPublishOptions["keyQuota"]>;

/** The error for a new key beyond its quota. */
export class KeyQuotaError extends BusError {
  readonly topic: string;

  constructor(topic: string) {
    super(
      "overloaded",
      markPublic(
        `cannot publish ${JSON.stringify(topic)}: its user has too many lasting keys; ` +
          "wait until some expire, or ask the operator for a higher --limit keys=N",
      ),
    );
    this.topic = topic;
  }
}

/**
 * Returns the time until which a key counts, in milliseconds since 1970. It is the key's end, rounded up by at most a
 * sixteenth of its duration. A user's keys thus share a few dozen counters, and their removal need not update any.
 */
export function roundKeyExpiry(now: number, keyForMs: number): number {
  const step = 2 ** Math.max(0, Math.floor(Math.log2(keyForMs / 16)));
  return Math.ceil((now + keyForMs) / step) * step;
}

/** Reads the field `key_quota` of a message. Returns `undefined` if it is invalid. */
export function decodeKeyQuota(field: unknown): KeyQuota | undefined {
  const { user, limit } = Object(field);
  const isValid = typeof user === "string" && /^[\w-]{1,64}$/.test(user) && typeof limit === "number" && limit > 0;
  return isValid ? { user, limit } : undefined;
}
