/**
 * Describes a value that a handler has thrown, for an operator. It can be any value, and each look at it may throw.
 *
 * @module
 */
import { errorMessage, errorStack, isError, listCauses, tryOrUndefined } from "../../platform/runtime/errors.ts";

/** Maximum characters of a reason, and of one stack. A group would keep only the end of a reason over 4000. */
const MAX_TEXT_LENGTH = 3900;

/** Returns the messages of a thrown value and of its causes. The result is never empty. */
export function formatReason(thrown: unknown): string {
  const causes = listCauses(thrown);
  // A wrapper without a message, such as the `AggregateError` of Node, adds nothing to its cause.
  const telling = causes.filter((cause, index) => index === causes.length - 1 || errorMessage(cause) !== "");
  return cutMiddle(telling.map(describeValue).join(": "));
}

/** Returns the stacks of a thrown value and of its causes. */
export function formatStacks(thrown: unknown): string {
  return listCauses(thrown).map((cause) => cutMiddle(formatStack(cause))).join("\nCaused by: ");
}

function formatStack(value: unknown): string {
  const description = describeValue(value);
  if (!tryOrUndefined(() => isError(value))) return description;
  const stack = errorStack(value);
  // A stack lacks a message that was set later. In Firefox and Safari, it never has one.
  return stack.includes(description) ? stack : `${description}\n${stack}`;
}

function describeValue(value: unknown): string {
  if (typeof value === "string") return value.trim() || "an empty string was thrown";
  if (typeof value !== "object" || value === null) return `${errorMessage(value)} was thrown`;
  return tryOrUndefined(() => describeObject(value)) || errorMessage(value);
}

function describeObject(value: object): string {
  const message = readMember(value, "message");
  if (typeof message === "string" && message.trim() !== "") return message.trim();
  if (value instanceof Response) {
    // The path and the query of a URL may contain a secret.
    return `HTTP status ${value.status}${value.url && ` from ${new URL(value.url).origin}`}`;
  }
  // The members of a large buffer would take seconds to list.
  if (value instanceof Uint8Array) return new TextDecoder().decode(value.subarray(0, MAX_TEXT_LENGTH));
  const text = isError(value) ? value.constructor.name : errorMessage(value);
  const members = Object.keys(value).map((key) => `${key}: ${formatMember(readMember(value, key))}`).join(", ");
  return members === "" ? text : `${isError(value) ? `${text} ` : ""}{ ${members} }`;
}

function readMember(value: object, key: string): unknown {
  return tryOrUndefined(() => Reflect.get(value, key));
}

/** Formats one member, so that a cycle or a `bigint` in it does not hide the others. */
function formatMember(value: unknown): string {
  return tryOrUndefined(() => isError(value) ? undefined : JSON.stringify(value)) ?? errorMessage(value);
}

/** Keeps the start of a long text, which names the failure, and its end, which has the cause or the calls. */
function cutMiddle(text: string): string {
  const half = MAX_TEXT_LENGTH / 2;
  return (text.length <= MAX_TEXT_LENGTH ? text : `${text.slice(0, half)}…${text.slice(-half)}`).toWellFormed();
}
