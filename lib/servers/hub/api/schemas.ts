/**
 * The building blocks of the API's schemas: parameters, which arrive as text, and the fields of responses.
 *
 * @module
 */
import { parseDuration } from "../../../platform/time/duration.ts";
import { restoreOffsetSign } from "../../../platform/time/parse.ts";
import { restorePlusSigns } from "../../http/event_message.ts";
import { MAX_SEARCH_TERM_LENGTH } from "../../../protocols/hub/envelope.ts";
import * as v from "./valibot.ts";

/** Adds a description and examples to a schema. */
export function describe<In, Out>(schema: v.GenericSchema<In, Out>, description: string, ...examples: unknown[]) {
  return v.pipe(schema, v.metadata(examples.length === 0 ? { description } : { description, examples }));
}

/** Like {@linkcode describe}, for a parameter or field that can be missing. */
export function describeOptional<In, Out>(
  schema: v.GenericSchema<In, Out>,
  description: string,
  ...examples: unknown[]
) {
  return v.optional(describe(schema, description, ...examples));
}

/** Returns the schema of an object that has a name in the document, and so a class in a generated client. */
export function defineModel<Entries extends v.ObjectEntries>(ref: string, description: string, entries: Entries) {
  return v.pipe(v.object(entries), v.metadata({ ref, description }));
}

/** A schema for each field of a type. A field that the document lacks is then a type error. */
export type Fields<Type> = { readonly [Key in keyof Required<Type>]: v.GenericSchema<unknown, Type[Key]> };

/** The type that a handler must send for a schema. */
export type Output<Schema extends v.GenericSchema> = v.InferOutput<Schema>;

/** Returns the schema of a read-only array. */
export function createList<In, Out>(item: v.GenericSchema<In, Out>): v.GenericSchema<In[], readonly Out[]> {
  return v.array(item);
}

/** Returns the schema of a parameter in decimal digits. `expected` describes it in an error. */
export function createIntegerParameter(expected: string, min: number, max = Number.MAX_SAFE_INTEGER) {
  return createWholeNumberParameter((text) => /^\d+$/.test(text) ? Number(text) : NaN, expected, min, max);
}

/** Returns the schema of a duration in whole seconds, such as `30` or `2m`. `expected` describes it in an error. */
export function createSecondsParameter(expected: string, min: number, max: number) {
  return createWholeNumberParameter((text) => (parseDuration(text)?.milliseconds ?? NaN) / 1000, expected, min, max);
}

function createWholeNumberParameter(parse: (text: string) => number, expected: string, min: number, max: number) {
  return v.pipe(
    v.unknown(),
    v.transform((text) => parse(String(text))),
    v.number(expected),
    v.integer(expected),
    v.minValue(min, expected),
    v.maxValue(max, expected),
  );
}

/** Returns the schema of a parameter that is one of some words. */
export function createEnumParameter<const Word extends string>(words: readonly Word[]) {
  return v.picklist(words, words.join(words.length === 2 ? " or " : ", "));
}

/**
 * Returns the schema of a parameter whose parser the other interfaces share. The parser returns `undefined` to refuse
 * it.
 */
export function createParsedParameter<Value>(
  { expected, parse }: { readonly expected: string; parse(text: string): Value | undefined },
): v.GenericSchema<string, Value> {
  return v.pipe(
    v.string(),
    v.rawTransform(({ dataset, addIssue, NEVER }) => {
      const value = parse(dataset.value);
      if (value !== undefined) return value;
      addIssue({ message: expected });
      return NEVER;
    }),
  );
}

/** Returns the schema of a name that the bus checks. `check` throws the same error as on each other interface. */
export function createCheckedName(check: (name: string) => void) {
  return v.pipe(v.string(), v.rawCheck(({ dataset }) => check(String(dataset.value))));
}

/** A parameter without spaces, in which a `+` needs no escape. */
export const WORD = v.pipe(v.string(), v.transform(restorePlusSigns));

/** The words of a search. */
export const SEARCH = v.pipe(
  v.string(),
  v.maxLength(MAX_SEARCH_TERM_LENGTH, `at most ${MAX_SEARCH_TERM_LENGTH} characters`),
);

/** A time or a duration in a query, in which the `+` of an offset needs no escape. */
export const TIME_PARAMETER = v.pipe(v.string(), v.transform(restoreOffsetSign));

/** A time in a response: ISO 8601, UTC. */
export const TIME = v.pipe(v.string(), v.isoTimestamp());

/** A whole number from 0 in a response. */
export const COUNT = v.pipe(v.number(), v.integer(), v.minValue(0));

/** The content of a body of any bytes. */
export const BINARY_CONTENT = { "application/octet-stream": v.pipe(v.string(), v.metadata({ format: "binary" })) };

/** The content of a body of plain text. */
export const TEXT_CONTENT = { "text/plain": v.string() };
