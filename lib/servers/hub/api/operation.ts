/**
 * An operation of the hub's HTTP API. The same definition routes a request, validates it, and describes it in
 * `/openapi.json`.
 *
 * @module
 */
import { findIntendedOption } from "../../../core/bus/subscription/near_misses.ts";
import { HttpError } from "../../../platform/network/http_error.ts";
import { quoteStart } from "../../../platform/runtime/options.ts";
import type { Method } from "../../http/app.ts";
import * as v from "./valibot.ts";

/** Query parameters that libraries add by themselves: jQuery against caches, and `eventsource-polyfill` its options. */
const IGNORED_PARAMETERS = ["_", "evs_buffer_size_limit"];

/** The parameters in one part of a request. The message of each schema completes "NAME takes". */
type ParameterSchema = v.GenericSchema & { readonly entries: v.ObjectEntries };

/** The body of a request or a response. */
export interface Body {
  readonly description: string;
  /** Schemas by media type. The schema of NDJSON is an array of its lines, and opaque bytes have none. */
  readonly content?: Readonly<Record<string, v.GenericSchema | undefined>>;
}

/** One method of one path. */
export interface Operation {
  /** Names the method of a generated client. */
  readonly operationId: string;
  readonly method: Method;
  /** The path in Hono's syntax, such as `/work/:group`. */
  readonly path: string;
  readonly tag: "events" | "workers" | "groups" | "hub" | "pages";
  readonly summary: string;
  /** A description in Markdown. */
  readonly description?: string;
  /** Where the operation accepts a token. A publisher's token can also be in the URL. `@default {"client"}` */
  readonly security?: "none" | "bearer" | "client" | "publisher";
  readonly params?: ParameterSchema;
  /** The query parameters. A strict object refuses unknown ones. */
  readonly query?: ParameterSchema;
  readonly headers?: ParameterSchema;
  readonly body?: Body;
  /** The successful responses, by status. */
  readonly responses: Readonly<Record<number, Body & { readonly headers?: Readonly<Record<string, v.GenericSchema>> }>>;
  /** The reason for each error status, beyond those of all operations. */
  readonly errors?: Readonly<Record<number, string>>;
  /** The bodies that an error can have besides plain text. */
  readonly errorContent?: Body["content"];
  /**
   * Overrides that describe one form of the operation, for generators of clients. Those take one media type for a
   * body: JSON or bytes, and in a response also text.
   */
  readonly plain?: Partial<Pick<Operation, "description" | "query" | "body" | "responses" | "errorContent">>;
}

/** The validated parameters of a request. */
export type Input<Op> = {
  readonly [Part in keyof Op & ("params" | "query" | "headers")]: Op[Part] extends v.GenericSchema
    ? v.InferOutput<Op[Part]>
    : never;
};

/** The names and values in the query of a URL. */
export type QueryParameters = readonly (readonly [name: string, text: string])[];

/** Returns the parameters in the query of a request. */
export function readQuery({ url }: Request): QueryParameters {
  return url.includes("?") ? [...new URL(url).searchParams] : [];
}

/**
 * Validates the parameters of a request.
 *
 * @param pathParameters the path parameters, already decoded by the router
 * @param queryParameters the part of the query that is addressed to the hub. `@default all of it`
 * @throws {HttpError} If a parameter is unknown, missing, repeated or invalid.
 * @throws {BusError} If the path has an invalid topic or group.
 */
export function parseInput<Op extends Operation>(
  operation: Op,
  request: Request,
  pathParameters: unknown,
  queryParameters?: QueryParameters,
): Input<Op>;
export function parseInput(
  { params, query, headers }: Operation,
  request: Request,
  pathParameters: unknown,
  queryParameters?: QueryParameters,
): unknown {
  return {
    params: params && v.parse(params, pathParameters),
    query: query && parseQuery(query, queryParameters ?? readQuery(request)),
    headers: headers && parseHeaders(headers, request.headers),
  };
}

function parseQuery(schema: ParameterSchema, parameters: QueryParameters): unknown {
  const values: Record<string, string | string[]> = Object.create(null);
  for (const [name, text] of parameters) {
    if (IGNORED_PARAMETERS.includes(name)) continue;
    const earlier = values[name];
    if (earlier === undefined) values[name] = isRepeatable(schema, name) ? [text] : text;
    else if (typeof earlier === "string") values[name] = [earlier, text];
    else earlier.push(text);
  }
  const { issues, output } = v.safeParse(schema, values, { abortEarly: true });
  if (issues !== undefined) throw new HttpError(400, formatQueryIssue(schema, issues[0]));
  return output;
}

function isRepeatable({ entries }: ParameterSchema, name: string): boolean {
  return v.is(OPTIONAL_ARRAY, entries[name]);
}

const OPTIONAL_ARRAY = v.object({ wrapped: v.object({ type: v.literal("array") }) });

function formatQueryIssue(schema: ParameterSchema, { path, message }: v.GenericIssue): string {
  const names = Object.keys(schema.entries);
  const name = String(path?.[0].key);
  const value = path?.at(-1)?.value;
  if (!names.includes(name)) return `unknown parameter ${JSON.stringify(name)}; ${suggestParameter(name, names)}`;
  if (value === undefined) return `${name}= is missing; add ?${name}=${name.toUpperCase()}`;
  if (Array.isArray(value)) {
    const repeatable = names.find((name) => isRepeatable(schema, name));
    return `${name}= is there more than once; ${repeatable ? `only ${repeatable}= can be repeated` : "write it once"}`;
  }
  return `${name}= takes ${message}, not ${quoteStart(String(value))}`;
}

function suggestParameter(unknownName: string, names: readonly string[]): string {
  const intended = findIntendedOption(unknownName);
  if (intended && names.includes(intended.name)) return `write ${intended.name}=, which takes ${intended.expected}`;
  return names.length === 0 ? "this path has none" : `use ${names.join("=, ")}=`;
}

function parseHeaders(schema: ParameterSchema, headers: Headers): unknown {
  const values: Record<string, string | undefined> = {};
  for (const name in schema.entries) values[name] = headers.get(name) ?? undefined;
  const { issues, output } = v.safeParse(schema, values, { abortEarly: true });
  if (issues !== undefined) throw new HttpError(400, `the ${v.getDotPath(issues[0])} takes ${issues[0].message}`);
  return output;
}
