/**
 * Classifies the errors of the Redis client as transient or permanent.
 *
 * @module
 */
import { BusError, type ErrorCode, locateText } from "../../platform/errors/bus_error.ts";
import { explainCertificateError, isNonTlsResponse } from "../../platform/network/certificates.ts";
import { NO_RESPONSE_REMEDY } from "../../platform/network/response_timeout.ts";
import { errorMessage, errorReason, formatCauseChain, formatMissingPermission } from "../../platform/runtime/errors.ts";
import type { RedisAddress } from "./address.ts";
import { ErrorReply } from "./library.ts";
import { createFormatError, FORMAT_REPLY } from "./stream/format.ts";

type SocketFailure = "closed" | "timeout";

/** The connection is lost, or the server is not ready. The caller tries again with another connection. */
export class RedisConnectionError extends Error {
  /** `"RedisConnectionError"`. */
  override name = "RedisConnectionError";
  /** How the socket has failed, if that decides the remedy. */
  readonly kind: SocketFailure | undefined;

  constructor(message: string, options?: ErrorOptions & { readonly kind?: SocketFailure | undefined }) {
    super(message, options);
    this.kind = options?.kind;
  }
}

/**
 * Error replies that are worth a retry: the server is temporarily unavailable, lacks replicas, has too many clients,
 * or is migrating the key.
 */
const TRANSIENT_REPLY =
  /^(LOADING|BUSY|TRYAGAIN|CLUSTERDOWN|MASTERDOWN|NOREPLICAS|UNBLOCKED|ERR max number of clients)\b/;

/** ACL denials. Inside a script they begin with `ERR`, not `NOPERM`, and Redis and Valkey word them differently. */
export const FORBIDDEN_REPLY = /^(NOPERM|ERR The user executing the script can't|ERR ACL failure in script)/;

/** The reasons why a server takes no events, by the first word of its reply. The clients of a hub may read them. */
const WRITE_REFUSALS: Readonly<Record<string, string | undefined>> = {
  OOM:
    "takes no more events, since its memory is full (maxmemory); raise the limit, or keep fewer events with ollie hub --retention",
  READONLY: "takes no events, since it is a replica; name the primary server",
  MISCONF: "takes no events, since it cannot write them to its disk; its log says why",
};

/** Errors of the library and of sockets, each in plain words. */
const NETWORK_REASONS: readonly (readonly [error: RegExp, reason: string, kind?: SocketFailure])[] = [
  [/ECONNREFUSED/, "connection refused"],
  [/ENOENT/, "there is no such socket"],
  [/ENOTDIR/, "there is no such socket; a key follows its path as ?key=KEY"],
  [/EACCES/, "permission denied"],
  [/ENOTFOUND|EAI_AGAIN/, "its host name is not known"],
  [/ECONNRESET|EPIPE|Socket closed unexpectedly/, "it has closed the connection", "closed"],
  [/ETIMEDOUT|Connection timeout|Socket timeout/, "it does not answer", "timeout"],
  [/Unknown RESP type/, "it is not a Redis server"],
  [/no valid master node/, "the Sentinels report that the primary server is down"],
];

/** Whether the server has refused a command with such a reply. The error is one of {@linkcode classifyError}. */
export function isErrorReply(error: unknown, reply: RegExp): boolean {
  return error instanceof BusError && error.cause instanceof ErrorReply && reply.test(error.cause.message);
}

/**
 * Converts an error of the library.
 *
 * @returns a {@linkcode BusError} if another attempt would fail, too
 */
export function classifyError(error: unknown, address: RedisAddress): BusError | RedisConnectionError {
  if (error instanceof BusError || error instanceof RedisConnectionError) return error;
  if (error instanceof ErrorReply) {
    // A server repeats the arguments of a command that it does not know: a script, a payload or a password.
    error.message = error.message.replace(/, with args beginning with.*/s, "");
    if (TRANSIENT_REPLY.test(error.message)) return new RedisConnectionError(error.message);
    const [, format] = FORMAT_REPLY.exec(error.message) ?? [];
    if (format !== undefined) return createFormatError(address, format);
    const refusal = WRITE_REFUSALS[error.message.split(" ")[0]];
    const text = refusal === undefined
      ? `${address.redacted} ${describeErrorReply(error.message, address)}`
      : locateText(address.redacted, (bus) => `${bus} ${refusal}`);
    return new BusError(classifyReply(error.message), text, { cause: error });
  }
  const [, refusedHost] = /^getaddrinfo EPERM (.+)/.exec(errorMessage(error)) ?? [];
  if (error instanceof Deno.errors.NotCapable || refusedHost !== undefined) {
    const reason = refusedHost === undefined ? errorReason(error) : formatMissingPermission("net", refusedHost);
    return new BusError("failed", `cannot connect to ${address.redacted}: ${reason}`, { cause: error });
  }
  const [, reason, kind] = NETWORK_REASONS.find(([pattern]) => pattern.test(formatCauseChain(error))) ?? [];
  return new RedisConnectionError(explainCertificateError(error) ?? reason ?? errorReason(error), {
    cause: error,
    kind,
  });
}

/**
 * Returns the remedy for a failed connection, or an empty text. The scheme of the address may be the cause: Redis
 * closes a plain connection at its port for TLS, and mostly ignores a handshake at its plain port.
 */
export function suggestRemedy({ kind, cause }: RedisConnectionError, { tls, servers }: RedisAddress): string {
  const isTcp = servers.every((server) => "host" in server);
  if (kind === "timeout" && !(isTcp && tls)) return `; ${NO_RESPONSE_REMEDY}`;
  if (!isTcp) return "";
  if (!tls) return kind === "closed" ? "; if it requires TLS, write rediss in place of redis" : "";
  const mayBePlain = kind === "timeout" || isNonTlsResponse(cause);
  return mayBePlain ? "; if it does not speak TLS, write redis in place of rediss" : "";
}

/** Returns why a server has refused a command, as the rest of a sentence that begins with its address. */
function describeErrorReply(message: string, { key = "" }: RedisAddress): string {
  if (/unknown command .HELLO/i.test(message)) return "is too old; use Redis 7 or later, or Valkey";
  switch (FORBIDDEN_REPLY.test(message) ? "NOPERM" : message.split(" ")[0]) {
    case "WRONGPASS":
      return "refuses this login: the user or the password is wrong";
    case "NOAUTH":
      return "requires a login: in the address, write USER:PASSWORD@ before the host";
    case "NOPERM":
      return `does not permit this user to do it (${message}); its ACL needs the rights that docs/stores/redis.md lists`;
    case "WRONGTYPE":
      return `has a value that is not a stream at the key ${JSON.stringify(key)}; choose another key`;
  }
  return `has refused a command: ${message}`;
}

/** Finds the code for an error reply of the server. */
function classifyReply(reply: string): ErrorCode {
  if (FORBIDDEN_REPLY.test(reply) || /^(WRONGPASS|NOAUTH)\b/.test(reply)) return "forbidden";
  return reply.startsWith("ERR unknown command") ? "unsupported" : "failed";
}
