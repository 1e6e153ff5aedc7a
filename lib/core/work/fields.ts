/**
 * The options of a worker and the arguments of its actions, as text. The command line, WebSocket, HTTP and 9P all use
 * these names and values. They differ only in how they write a pair: `--grace 7s`, `"grace": "7s"` or `grace=7s`.
 *
 * @module
 */
import { isTooComplex, MAX_VALUE_DEPTH, tryParseJson } from "../../platform/encoding/json.ts";
import { quoteStart } from "../../platform/runtime/options.ts";
import { parseDuration } from "../../platform/time/duration.ts";
import { parseTime } from "../../platform/time/parse.ts";
import { type JobAction, MAX_RESULT_LENGTH, shortenReason } from "./job.ts";
import { type GroupStart, MAX_WORKER_NAME_LENGTH, type Rate, type RawWorkOptions } from "./work.ts";

/** Maximum time of a lease, in milliseconds. */
const MAX_LEASE_MS = 24 * 3_600_000;

/** The named values of one request. */
export interface Fields {
  /** Returns the text of a field; `undefined` if the request lacks it. */
  get(name: string): string | undefined;
  /** Returns the interface's error for a field. `problem` follows the name, as in `takes yes or no`. */
  refuse(name: string, problem: string): Error;
}

/** The text form of one kind of value. */
interface Syntax<Value> {
  /** Describes the valid texts, for an error. */
  readonly expected: string;
  /** Parses a text; returns `undefined` if it is invalid. */
  parse(text: string): Value | undefined;
  format(value: Value): string;
}

/** Returns the syntax of a whole number. */
export function createIntegerSyntax(min: number, max = Number.MAX_SAFE_INTEGER): Syntax<number> {
  return {
    expected: `a whole number from ${min}${max === Number.MAX_SAFE_INTEGER ? "" : ` to ${max}`}`,
    parse: (text) => /^\d+$/.test(text) && Number(text) >= min && Number(text) <= max ? Number(text) : undefined,
    format: formatInteger,
  };
}

/** Formats a number without a fraction or an exponent. `Infinity` becomes the largest number that can be parsed. */
function formatInteger(value: number): string {
  return String(Math.min(Math.max(0, Math.ceil(value) || 0), Number.MAX_SAFE_INTEGER));
}

function createEnumSyntax<const Word extends string>(...words: readonly Word[]): Syntax<Word> {
  return { expected: words.join(" or "), parse: (text) => words.find((word) => word === text), format: String };
}

function allowNone<Value>({ expected, parse, format }: Syntax<Value>): Syntax<Value | null> {
  return {
    expected: `${expected}, or none`,
    parse: (text) => text === "none" ? null : parse(text),
    format: (value) => value === null ? "none" : format(value),
  };
}

function createStringSyntax(max = Infinity): Syntax<string> {
  const parse = (text: string) => text.length <= max ? text : undefined;
  return { expected: `at most ${max} characters`, parse, format: String };
}

/** Returns the syntax of a time in milliseconds. As everywhere in Ollie, a number without a unit counts seconds. */
function createDurationSyntax(expected: string, min = 0, max = Number.MAX_SAFE_INTEGER): Syntax<number> {
  return {
    expected,
    parse(text) {
      const { milliseconds = NaN } = parseDuration(text) ?? {};
      return milliseconds >= min && milliseconds <= max ? milliseconds : undefined;
    },
    format: (milliseconds) => `${formatInteger(milliseconds)}ms`,
  };
}

const DURATION = createDurationSyntax("a time such as 500ms, 10s or 2m");

const BOOLEAN: Syntax<boolean> = {
  expected: "yes or no",
  parse: (text) => /^(yes|true)$/.test(text) ? true : /^(no|false)$/.test(text) ? false : undefined,
  format: (value) => value ? "yes" : "no",
};

const BACKOFF: Syntax<readonly [number, number]> = {
  expected: "the shorter time first, as in 1s..5m, or one time",
  parse(text) {
    const [, from, to = from] = /^([^]*?)(?:\.\.([^]*))?$/.exec(text) ?? [];
    const [first = NaN, longest = NaN] = [from, to].map(DURATION.parse);
    return first <= longest ? [first, longest] : undefined;
  },
  format: ([first, longest]) => [Math.min(first, longest), longest].map(DURATION.format).join(".."),
};

const RATE: Syntax<Rate> = {
  expected: "a rate such as 10/s, 10/m or 5/30s",
  parse(text) {
    // `10/m` is `10/1m`.
    const [, attempts = "", period = ""] = /^(\d+)\/(.*[a-z])$/.exec(text) ?? [];
    const jobs = createIntegerSyntax(1).parse(attempts);
    const periodMs = Math.round(DURATION.parse(period.replace(/^(?=[a-z]+$)/, "1")) ?? 0);
    return jobs !== undefined && periodMs > 0 ? { jobs, periodMs } : undefined;
  },
  format: ({ jobs, periodMs }) => `${formatInteger(jobs)}/${DURATION.format(periodMs)}`,
};

const GROUP_START: Syntax<GroupStart> = {
  expected: "start, now, or a time such as 2026-12-01T08:00Z or 10m",
  parse(text) {
    if (text === "start" || text === "now") return text;
    const since = parseTime(text, "start");
    return since === undefined ? undefined : { since };
  },
  format: (start) => typeof start === "string" ? start : start.since,
};

/** The name and the syntax of a field for each member of an object. */
type FieldTable<Values> = { readonly [Key in keyof Values]: readonly [name: string, syntax: Syntax<Values[Key]>] };

/** The options of a worker. */
export const OPTION_FIELDS: FieldTable<Required<Omit<RawWorkOptions, "signal" | "address">>> = {
  from: ["from", GROUP_START],
  retries: ["retries", createIntegerSyntax(0)],
  backoffMs: ["backoff", BACKOFF],
  order: ["order", createEnumSyntax("none", "topic", "id")],
  worker: ["worker", createStringSyntax(MAX_WORKER_NAME_LENGTH)],
  graceMs: ["grace", DURATION],
  sync: ["sync", BOOLEAN],
  proxy: ["proxy", BOOLEAN],
  rate: ["rate", allowNone(RATE)],
  limit: ["limit", allowNone(createIntegerSyntax(1))],
  limitPerId: ["limit-per-id", allowNone(createIntegerSyntax(1))],
  coalesce: ["coalesce", BOOLEAN],
  announce: ["announce", BOOLEAN],
  history: ["history", createIntegerSyntax(0)],
};

/** A text by which a store finds a row. At a NUL, a text from SQLite would end. */
const NAME: Syntax<string> = {
  expected: "at most 64 characters other than NUL",
  parse: (text) => text.length <= 64 && !text.includes("\0") ? text : undefined,
  format: String,
};

/** The result of a job, as its record keeps it. */
export const RESULT: Syntax<string> = {
  expected: `JSON of at most ${MAX_RESULT_LENGTH} characters and ${MAX_VALUE_DEPTH} levels`,
  parse(text) {
    const isValid = text.length <= MAX_RESULT_LENGTH && !isTooComplex(text, MAX_VALUE_DEPTH) && tryParseJson(text);
    return isValid ? text : undefined;
  },
  format: String,
};

/** The arguments of the actions on a job. */
export const ACTION_FIELDS: FieldTable<{
  delayMs: number;
  reason: string;
  result: string;
  text: string;
  skipped: number;
  batch: string;
  leaseMs: number;
  secret: string;
  held: boolean;
}> = {
  delayMs: ["delay", DURATION],
  reason: ["reason", createStringSyntax()],
  result: ["result", RESULT],
  text: ["text", createStringSyntax()],
  skipped: ["skipped", createIntegerSyntax(0)],
  batch: ["batch", NAME],
  leaseMs: ["lease", createDurationSyntax("a time such as 60s, at most 24h", 1, MAX_LEASE_MS)],
  secret: ["secret", NAME],
  held: ["held", BOOLEAN],
};

/** The names of a worker's options. */
export const OPTION_NAMES: readonly string[] = Object.values(OPTION_FIELDS).map(([name]) => name);

/**
 * Parses the options of a worker. The result has only those that the request names.
 *
 * @throws {Error} The interface's error, if a value is invalid.
 */
export function parseWorkOptions(fields: Fields): RawWorkOptions {
  return parseFields(fields, OPTION_FIELDS);
}

/** Formats the options of a worker as fields. */
export function formatWorkOptions(options: RawWorkOptions): Record<string, string> {
  return formatFields(options, OPTION_FIELDS);
}

/**
 * Parses an action on a job.
 *
 * @throws {Error} The interface's error, if an argument is missing or invalid.
 */
export function parseJobAction<Type extends JobAction["type"]>(type: Type, fields: Fields): JobAction & { type: Type };
export function parseJobAction(type: JobAction["type"], fields: Fields): JobAction {
  const values = parseFields(fields, ACTION_FIELDS);
  const { delayMs, reason, result, text, skipped = 0, batch, leaseMs, secret, held } = values;
  const throwMissing = (name: string): never => {
    throw fields.refuse(name, "is missing");
  };
  switch (type) {
    case "done":
      return { type, result };
    case "log":
      return { type, text: text ?? throwMissing("text"), skipped, ...batch && { batch } };
    case "extend":
      return { type, leaseMs, held };
    case "lease":
      return { type, leaseMs: leaseMs ?? throwMissing("lease"), secret: secret || throwMissing("secret") };
    default:
      return { type, delayMs, reason: shortenReason(reason) };
  }
}

/** Formats the arguments of an action as fields. */
export function formatJobAction({ type: _, ...values }: JobAction): Record<string, string> {
  return formatFields(values, ACTION_FIELDS);
}

/**
 * Parses one field. Returns `undefined` if the request lacks it.
 *
 * @throws {Error} The interface's error, if it is invalid.
 */
export function parseField<Value>(fields: Fields, name: string, syntax: Syntax<Value>): Value | undefined {
  const text = fields.get(name);
  if (text === undefined) return undefined;
  const value = syntax.parse(text);
  if (value !== undefined) return value;
  throw fields.refuse(name, `takes ${syntax.expected}, not ${quoteStart(text)}`);
}

function parseFields<Values>(fields: Fields, table: FieldTable<Values>): Partial<Values> {
  const values: Partial<Values> = {};
  for (const key in table) {
    const [name, syntax] = table[key];
    const value = parseField(fields, name, syntax);
    if (value !== undefined) values[key] = value;
  }
  return values;
}

function formatFields<Values>(values: NoInfer<Partial<Values>>, table: FieldTable<Values>): Record<string, string> {
  const fields: Record<string, string> = {};
  for (const key in table) {
    const [name, syntax] = table[key];
    const value = values[key];
    if (value !== undefined) fields[name] = syntax.format(value);
  }
  return fields;
}
