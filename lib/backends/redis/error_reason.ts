/**
 * Errors of a Redis server, as the end of a sentence for the user.
 *
 * @module
 */
import { distrustOf, reasonOf } from "../../internal/errors.ts";
import type { RedisAddress } from "./address.ts";
import type { RedisError } from "./resp.ts";

/**
 * Errors of a server that is starting, stopping or busy, waits for its replicas, or is moving the key to another
 * server. The same command succeeds later, or at another server.
 */
const TRANSIENT = new Set([
  "LOADING",
  "BUSY",
  "TRYAGAIN",
  "ASK",
  "CLUSTERDOWN",
  "MASTERDOWN",
  "NOREPLICAS",
  "UNBLOCKED",
]);

/** Whether a command that has failed can succeed later. A server with `maxclients` connections refuses new clients. */
export function isTransient({ code, message }: RedisError): boolean {
  return TRANSIENT.has(code) || message.startsWith("ERR max number of clients");
}

/**
 * Whether the user has no right to a command. A script does not report this error by its code, and Valkey has another
 * text.
 */
export function isForbidden({ code, message }: Pick<RedisError, "code" | "message">): boolean {
  return code === "NOPERM" || /^ERR (The user executing the script can't|ACL failure in script)/.test(message);
}

/**
 * Returns why a server could not be reached.
 *
 * @param error the value that was thrown
 */
export function connectReason(error: unknown): string {
  const reason = reasonOf(error);
  return distrustOf(reason) ?? reason;
}

/**
 * Returns why a server has refused a command, as the rest of a sentence that begins with its address.
 *
 * @param error the reply
 * @param address the server, and the key of the stream
 */
export function replyReason({ code, message }: RedisError, { key = "" }: Pick<RedisAddress, "key">): string {
  switch (isForbidden({ code, message }) ? "NOPERM" : code) {
    case "WRONGPASS":
      return "refuses this login: the user or the password is wrong";
    case "NOAUTH":
      return "requires a login: write it before the host, as in redis://USER:PASSWORD@HOST";
    case "NOPERM":
      return `does not permit this user to do it (${message}); its ACL needs the rights that docs/reference/redis.md lists`;
    case "WRONGTYPE":
      return `has another value than a stream at the key ${JSON.stringify(key)}; choose another key`;
    case "OOM":
      return "takes no more events, since its memory is full (maxmemory); raise the limit, or keep fewer events with --keep-events";
    case "READONLY":
      return "takes no events, since it is a replica; name the primary server";
    case "MISCONF":
      return "takes no events, since it cannot write them to its disk; its log says why";
  }
  return `has refused a command: ${message}`;
}
