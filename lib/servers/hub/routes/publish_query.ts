/**
 * Reads the options of an event from the query of a `POST /pub`.
 *
 * @module
 */
import { type EventOptions, findIntendedField, parseEventOptions } from "../../../core/bus/publish/fields.ts";
import { HttpError } from "../../../platform/network/http_error.ts";
import { quoteStart } from "../../../platform/runtime/options.ts";
import { PUBLISH } from "../api/events.ts";
import { type Input, type QueryParameters, readQuery } from "../api/operation.ts";
import { isWebhookRequest } from "./webhook_headers.ts";

/** Marks an option in the URL of a webhook, whose sender appends parameters with any names. */
const OPTION_PREFIX = "ollie-";

const PLAIN_OPTIONS: readonly string[] = Object.keys(PUBLISH.query.entries);

/** The names of the fields of an event that the query of a webhook can have. */
export const WEBHOOK_OPTIONS: readonly string[] = PLAIN_OPTIONS.map((name) => OPTION_PREFIX + name);

/** The names of the fields of an event that any other query can have. */
export const QUERY_OPTIONS: readonly string[] = [...PLAIN_OPTIONS, ...WEBHOOK_OPTIONS];

/**
 * Returns the parameters of a request that can be options, without their prefix.
 *
 * @param isBatch whether the body is a batch, whose sender knows Ollie, and so is not that of a webhook
 * @throws {HttpError} If an unknown name has the prefix, or a misspelling of it.
 */
export function selectOptionParameters(request: Request, isBatch: boolean): QueryParameters {
  const parameters = readQuery(request);
  const needsPrefix = parameters.length > 0 && !isBatch && isWebhookRequest(request);
  return parameters.flatMap(([name, text]): QueryParameters => {
    if (!/^ollie[-_]/i.test(name)) return needsPrefix ? [] : [[name, text]];
    if (!WEBHOOK_OPTIONS.includes(name)) {
      throw new HttpError(400, `unknown parameter ${quoteStart(name)}; use ${WEBHOOK_OPTIONS.join("=, ")}=`);
    }
    return [[name.slice(OPTION_PREFIX.length), text]];
  });
}

/**
 * Parses the options in a query. Other parameters, such as `time`, belong to the sender.
 *
 * @param query the parameters of {@linkcode selectOptionParameters}
 * @throws {HttpError} If a value is invalid, or a name is a near miss.
 */
export function parseQueryOptions(query: Input<typeof PUBLISH>["query"]): EventOptions {
  const isOption = (name = "") => PLAIN_OPTIONS.includes(name);
  const names = Object.keys(query);
  // Elsewhere, `key=` is often a credential. As an idempotency key, it would drop each further event.
  const keyName = names.find((name) => findIntendedField(name) === "key");
  if (keyName !== undefined) refuseParameter(keyName, "is unknown; send the header Idempotency-Key");
  const ownNames = names.filter((name) => isOption(name) || isOption(findIntendedField(name)));
  return parseEventOptions(Object.fromEntries(ownNames.map((name) => [name, query[name]])), refuseParameter, []);
}

function refuseParameter(name: string, problem: string): never {
  throw new HttpError(400, `${name}= ${problem}`);
}
