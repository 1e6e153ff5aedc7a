// deno-lint-ignore-file no-import-prefix -- a program that imports a checkout lacks the import map
/**
 * Converts the API's schemas to the JSON Schema of an OpenAPI document.
 *
 * @module
 */
import { type JsonSchema, toJsonSchema } from "npm:@valibot/to-json-schema@^1.8.1";
import type * as v from "./valibot.ts";

/** The named schemas of a document. */
export type Models = Record<string, JsonSchema>;

/** Converts a schema. Each part with a `ref` in its metadata moves to `models`, and leaves a reference. */
export function convertSchema(schema: v.GenericSchema, models: Models): JsonSchema {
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
