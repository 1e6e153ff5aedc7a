// deno-lint-ignore-file no-import-prefix -- a program that imports a checkout lacks the import map
/**
 * Generates the OpenAPI document from the operations. A hub loads this module and its package for the first request
 * of `/openapi.json`, so they cost nothing at its start.
 *
 * @see https://spec.openapis.org/oas/v3.1.0
 * @module
 */
import { type JsonSchema, toJsonSchema } from "npm:@valibot/to-json-schema@^1.8.1";
import { ERROR_CODES } from "../../../platform/errors/bus_error.ts";
import { VERSION } from "../../../platform/runtime/version.ts";
import { ERROR_CODE } from "./events.ts";
import type { Body, Operation } from "./operation.ts";
import { COUNT, describe, TEXT_CONTENT } from "./schemas.ts";
import type * as v from "./valibot.ts";

/** The named schemas of a document. */
type Models = Record<string, JsonSchema>;

const RETRYABLE_CODES = Object.entries(ERROR_CODES).filter(([, { retryable }]) => retryable).map(([code]) => code);

const INTRODUCTION = `Publish events, read them, and work on them as jobs. A request with \`Upgrade: websocket\` opens \
the hub's WebSocket protocol, which this document does not describe.

\`/openapi.json\` has one form of each operation, for generators of clients. \`/openapi.json?forms=all\` adds the others, \
such as batches and payloads of any media type.

A **duration** is a number and a unit, such as \`500ms\`, \`10s\`, \`2m\`, \`1h\` or \`7d\`. A body of **NDJSON** has \
one JSON value on each line; its schema is the array of these values.

The body of an **error** is a line with the reason, and the header \`Ollie-Error-Code\` has its code. A retry can help \
after these codes: ${
  RETRYABLE_CODES.join(", ")
}. If a retry of jobs leaves some out, the header \`Ollie-Partial-Retry\` \
has the fields \`retried\` (the number of the others) and \`reason\`, in the form of a query.

A hub without tokens needs no credentials.`;

const TAGS: Readonly<Record<Operation["tag"], string>> = {
  events: "Publish and read events.",
  workers: "Take and answer jobs. A token must have `work=GROUP`, and allow reading the events.",
  groups: "Inspect and change work groups. A token must have `work=GROUP`.",
  hub: "Health, clients and logins.",
  pages: "Files for browsers.",
};

const SECURITY_SCHEMES = {
  bearer: { type: "http", scheme: "bearer", description: "A token of the hub's file, or a JSON Web Token." },
  cookie: {
    type: "apiKey",
    in: "cookie",
    name: "ollie",
    description: "Set by `POST /login`. If the hub's URL has a port, its name is `ollie-PORT`.",
  },
  basic: { type: "http", scheme: "basic", description: "For webhooks: the token is the password, or else the user." },
  query: { type: "apiKey", in: "query", name: "token", description: "For webhooks whose sender takes only a URL." },
} as const;

const ACCEPTED_SCHEMES = {
  none: [],
  bearer: ["bearer"],
  client: ["bearer", "cookie"],
  publisher: Object.keys(SECURITY_SCHEMES),
};

const COMMON_ERRORS = {
  400: "The request is invalid.",
  403: "The token lacks the permission, or the hub refuses this origin or host.",
  503: "The hub is overloaded or stopping, or cannot use its bus.",
};

/** Returns the document as JSON. */
export function generateDocument(operations: readonly Operation[]): string {
  const paths: Record<string, Record<string, unknown>> = {};
  const models: Models = {};
  for (const operation of operations) {
    const methods = paths[operation.path.replace(/:(\w+)(\{.*?\})?/g, "{$1}")] ??= {};
    methods[operation.method.toLowerCase()] = describeOperation(operation, models);
  }
  const document = {
    openapi: "3.1.0",
    info: { title: "Ollie hub", version: VERSION, description: INTRODUCTION },
    // Relative to the document, since a proxy may serve the hub in a folder.
    servers: [{ url: "." }],
    tags: Object.entries(TAGS).map(([name, description]) => ({ name, description })),
    paths,
    components: { securitySchemes: SECURITY_SCHEMES, schemas: models },
  };
  return `${JSON.stringify(document)}\n`;
}

function describeParameters(location: string, parameters: v.GenericSchema | undefined, models: Models) {
  if (parameters === undefined) return [];
  const { properties = {}, required = [] } = convertSchema(parameters, models);
  return Object.entries(properties).map(([name, property]) => {
    const { description, ...schema } = typeof property === "object" ? property : {};
    return { in: location, name, description, schema, required: required.includes(name) || undefined };
  });
}

function describeOperation(operation: Operation, models: Models) {
  const { operationId, tag, summary, description, security = "client", body } = operation;
  const errors = {
    ...COMMON_ERRORS,
    ...security !== "none" && { 401: "The token or the signature is missing, wrong or expired." },
    ...operation.errors,
  };
  const errorResponses = mapValues(errors, (reason, status) => describeError(reason, status, operation.errorContent));
  const responses: Operation["responses"] = { ...operation.responses, ...errorResponses };
  const parameters = Object.entries({ path: operation.params, query: operation.query, header: operation.headers })
    .flatMap(([location, schema]) => describeParameters(location, schema, models));
  const resolveSchemas = (schemas: Body["content"] = {}) =>
    mapValues(schemas, (schema) => ({ schema: schema && convertSchema(schema, models) }));
  return {
    operationId,
    tags: [tag],
    summary,
    description,
    security: ACCEPTED_SCHEMES[security].map((scheme) => ({ [scheme]: [] })),
    parameters: parameters.length > 0 ? parameters : undefined,
    requestBody: body && { description: body.description, content: resolveSchemas(body.content) },
    responses: mapValues(responses, ({ description, headers, content }) => ({
      description,
      headers: headers && resolveSchemas(headers),
      content: content && resolveSchemas(content),
    })),
  };
}

function describeError(description: string, status: string, content: Body["content"]): Operation["responses"][number] {
  const retry = ["429", "503"].includes(status) &&
    { "Retry-After": describe(COUNT, "Seconds to wait, if the hub is overloaded.") };
  return {
    description,
    headers: { "Ollie-Error-Code": ERROR_CODE, ...retry },
    content: { ...TEXT_CONTENT, ...content },
  };
}

function mapValues<From, To>(record: Readonly<Record<string, From>>, map: (value: From, key: string) => To) {
  return Object.fromEntries(Object.entries(record).map(([key, value]) => [key, map(value, key)]));
}

/** Converts a schema. Each part with a `ref` in its metadata moves to `models`, and leaves a reference. */
function convertSchema(schema: v.GenericSchema, models: Models): JsonSchema {
  const { $schema: _, ...converted } = toJsonSchema(schema, {
    // Describe the value of a parameter, not its text.
    typeMode: "output",
    ignoreActions: ["transform", "raw_transform", "raw_check"],
    overrideAction: ({ valibotAction, jsonSchema }) =>
      "metadata" in valibotAction ? Object.assign(jsonSchema, valibotAction.metadata) : undefined,
  });
  return JSON.parse(JSON.stringify(converted), (_, part) => {
    if (typeof part?.ref !== "string") return part;
    const { ref, ...model } = part;
    models[ref] = model;
    return { $ref: `#/components/schemas/${ref}` };
  });
}
