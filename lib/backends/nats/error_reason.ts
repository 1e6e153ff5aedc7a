/**
 * Errors of the NATS client, as the end of a sentence for the user.
 *
 * @module
 */
import { BusError, type ErrorCode, toErrorCode } from "../../platform/errors/bus_error.ts";
import { explainCertificateError } from "../../platform/network/certificates.ts";
import { NO_RESPONSE_REASON } from "../../platform/network/response_timeout.ts";
import { errorReason, hasCode, isSystemError } from "../../platform/runtime/errors.ts";
import { errors, JetStreamApiError } from "./library.ts";

/** Returns the reason in an error of the NATS client. */
export function describeNatsError(error: unknown): string {
  if (error instanceof errors.AuthorizationError) return "it refuses this login, or requires one";
  if (error instanceof errors.UserAuthenticationExpiredError) return "the credentials have expired";
  if (error instanceof errors.TimeoutError) return "it does not answer";
  if (isSubscriptionRefused(error)) {
    return "it has reached the max_subscriptions of the server, the account or the user; raise that limit";
  }
  if (isSystemError(error, "NotCapable")) return "the runtime does not allow it: it takes --allow-net";
  // Node reports this as a code, and without a message if the host has several addresses.
  if (hasCode(error, "ECONNREFUSED")) return "connection refused";
  const reason = errorReason(error);
  if (/^maximum (account active )?connections/i.test(reason)) {
    return "it has reached the max_connections of the server or the account; raise that limit, or close other clients";
  }
  if (reason === "unable to parse credentials") return "the credentials are not in the format of a credentials file";
  if (reason === "server does not support 'tls'") return "it does not speak TLS; if that is intended, write nats://";
  return explainCertificateError(error) ?? reason;
}

/** Whether the server has refused a subscription because the connection has too many. */
export function isSubscriptionRefused(error: unknown): boolean {
  return error instanceof errors.ProtocolError && /maximum subscriptions/i.test(error.message);
}

/** Whether the server does not permit something. The client wraps such an error if it is the answer to a request. */
export function isForbidden(error: unknown): boolean {
  return error instanceof errors.PermissionViolationError || (error instanceof Error && isForbidden(error.cause));
}

/** Returns the reason in an error of a request to JetStream. */
export function describeJetStreamError(error: unknown): string {
  if (error instanceof errors.TimeoutError) return NO_RESPONSE_REASON;
  return isJetStreamDisabled(error) ? "the server has no JetStream; start it with -js" : describeNatsError(error);
}

/** Whether a request has failed because the server or the account has no JetStream. */
export function isJetStreamDisabled(error: unknown): boolean {
  return /jetstream (is )?not enabled/i.test(errorReason(error));
}

/** Finds the code for an error of the NATS client. */
export function classifyNatsError(error: unknown): ErrorCode {
  const isLoginRefused = error instanceof errors.AuthorizationError ||
    error instanceof errors.UserAuthenticationExpiredError;
  if (isLoginRefused || isForbidden(error)) return "forbidden";
  if (isJetStreamDisabled(error)) return "unsupported";
  const isPermanent = isSystemError(error, "NotCapable") || explainCertificateError(error) !== undefined ||
    (error instanceof JetStreamApiError && error.status !== 503);
  return toErrorCode(error, isPermanent ? "failed" : "unavailable");
}

/** Returns an error with a message for the user, and with the code for an error of the NATS client. */
export function wrapNatsError(cause: unknown, message: string): BusError {
  return new BusError(classifyNatsError(cause), message, { cause });
}
