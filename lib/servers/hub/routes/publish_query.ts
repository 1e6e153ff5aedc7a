/**
 * Reads the options of an event from the query of a `POST /pub`.
 *
 * @module
 */
import { type EventOptions, findIntendedField, parseEventOptions } from "../../../core/bus/publish/fields.ts";
import { HttpError } from "../../../platform/network/http_error.ts";
import { PUBLISH } from "../api/events.ts";
import type { Input } from "../api/operation.ts";

/** The fields of an event that a query can have. */
export const QUERY_OPTIONS: readonly string[] = Object.keys(PUBLISH.query.entries);

/**
 * Parses the options in a query. Other parameters, such as `time`, belong to the sender.
 *
 * @param isWebhook whether the sender names its parameters as it likes, so that a near miss is no mistake
 * @throws {HttpError} If a value is invalid, or a name is a near miss.
 */
export function parseQueryOptions(query: Input<typeof PUBLISH>["query"], isWebhook = false): EventOptions {
  const isOption = (name = "") => QUERY_OPTIONS.includes(name);
  const names = Object.keys(query);
  // Elsewhere, `key=` is often a credential. As an idempotency key, it would drop each further event.
  const keyName = isWebhook ? undefined : names.find((name) => findIntendedField(name) === "key");
  if (keyName !== undefined) refuseParameter(keyName, "is unknown; send the header Idempotency-Key");
  const ownNames = names.filter((name) => isOption(name) || (!isWebhook && isOption(findIntendedField(name))));
  return parseEventOptions(Object.fromEntries(ownNames.map((name) => [name, query[name]])), refuseParameter, []);
}

function refuseParameter(name: string, problem: string): never {
  throw new HttpError(400, `${name}= ${problem}`);
}
