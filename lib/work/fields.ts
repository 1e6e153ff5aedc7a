/**
 * The options of a worker and the arguments of its actions, as text. The command line, WebSocket, HTTP and 9P all use
 * these names and values. They differ only in how they write a pair: `--grace 7s`, `"grace": "7s"` or `grace=7s`.
 *
 * @module
 */
import { parseDuration } from "../time/duration.ts";
import { type JobAction, shortenReason } from "./job.ts";
import { MAX_WORKER_NAME, type Rate, type WorkOptions } from "./work.ts";

/** Maximum time of a lease, in milliseconds. */
const MAX_LEASE_MS = 24 * 3_600_000;

/** Maximum characters of a wrong value that an error repeats. */
const MAX_QUOTED = 100;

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
  /** Returns `undefined` for an invalid text. */
  parse(text: string): Value | undefined;
  format(value: Value): string;
}

/** Returns the syntax of a whole number. */
export function count(least: number, most = Number.MAX_SAFE_INTEGER): Syntax<number> {
  return {
    expected: `a whole number from ${least}${most === Number.MAX_SAFE_INTEGER ? "" : ` to ${most}`}`,
    parse: (text) => /^\d+$/.test(text) && Number(text) >= least && Number(text) <= most ? Number(text) : undefined,
    format: formatWhole,
  };
}

/** Formats a number without a fraction or an exponent. `Infinity` becomes the largest number that can be parsed. */
function formatWhole(value: number): string {
  return String(Math.min(Math.max(0, Math.ceil(value) || 0), Number.MAX_SAFE_INTEGER));
}

function oneOf<const Word extends string>(...words: readonly Word[]): Syntax<Word> {
  return { expected: words.join(" or "), parse: (text) => words.find((word) => word === text), format: String };
}

function orNone<Value>({ expected, parse, format }: Syntax<Value>): Syntax<Value | null> {
  return {
    expected: `${expected}, or none`,
    parse: (text) => text === "none" ? null : parse(text),
    format: (value) => value === null ? "none" : format(value),
  };
}

function string(most = Infinity): Syntax<string> {
  const parse = (text: string) => text.length <= most ? text : undefined;
  return { expected: `at most ${most} characters`, parse, format: String };
}

/** Returns the syntax of a time in milliseconds. As everywhere in Ollie, a number without a unit counts seconds. */
function duration(expected: string, least = 0, most = Number.MAX_SAFE_INTEGER): Syntax<number> {
  return {
    expected,
    parse(text) {
      const { milliseconds = NaN } = parseDuration(text) ?? {};
      return milliseconds >= least && milliseconds <= most ? milliseconds : undefined;
    },
    format: (milliseconds) => `${formatWhole(milliseconds)}ms`,
  };
}

const DURATION = duration("a time such as 500ms, 10s or 2m");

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
    const [, attempts = "", length, unit] = /^(\d+)\/([\d.]*)([a-z]+)$/.exec(text) ?? [];
    const jobs = count(1).parse(attempts);
    const periodMs = Math.round(DURATION.parse(`${length || 1}${unit}`) ?? 0);
    return jobs !== undefined && periodMs > 0 ? { jobs, periodMs } : undefined;
  },
  format: ({ jobs, periodMs }) => `${formatWhole(jobs)}/${DURATION.format(periodMs)}`,
};

/** The name and the syntax of a field for each member of an object. */
type FieldTable<Values> = { readonly [Key in keyof Values]: readonly [name: string, syntax: Syntax<Values[Key]>] };

const OPTIONS: FieldTable<Required<Omit<WorkOptions, "signal">>> = {
  from: ["from", oneOf("start", "now")],
  retries: ["retries", count(0)],
  backoffMs: ["backoff", BACKOFF],
  order: ["order", oneOf("none", "topic")],
  worker: ["worker", string(MAX_WORKER_NAME)],
  graceMs: ["grace", DURATION],
  sync: ["sync", BOOLEAN],
  proxy: ["proxy", BOOLEAN],
  rate: ["rate", orNone(RATE)],
  limit: ["limit", orNone(count(1))],
  announce: ["announce", BOOLEAN],
  history: ["history", count(0)],
};

const ARGUMENTS: FieldTable<
  { delayMs: number; reason: string; text: string; skipped: number; leaseMs: number; secret: string }
> = {
  delayMs: ["delay", DURATION],
  reason: ["reason", string()],
  text: ["text", string()],
  skipped: ["skipped", count(0)],
  leaseMs: ["lease", duration("a time such as 60s, at most 24h", 1, MAX_LEASE_MS)],
  secret: ["secret", string(64)],
};

/** The names of a worker's options. */
export const OPTION_NAMES: readonly string[] = Object.values(OPTIONS).map(([name]) => name);

/**
 * Parses the options of a worker. The result has only those that the request names.
 *
 * @throws {Error} The interface's error, if a value is invalid.
 */
export function parseWorkOptions(fields: Fields): WorkOptions {
  return parseFields(fields, OPTIONS);
}

/** Formats the options of a worker as fields. */
export function formatWorkOptions(options: WorkOptions): Record<string, string> {
  return formatFields(options, OPTIONS);
}

/**
 * Parses the time of a lease, in milliseconds.
 *
 * @throws {Error} The interface's error, if it is invalid.
 */
export function parseLeaseTime(fields: Fields): number | undefined {
  return parseField(fields, ...ARGUMENTS.leaseMs);
}

/**
 * Parses an action on a job.
 *
 * @throws {Error} The interface's error, if an argument is missing or invalid.
 */
export function parseJobAction<Type extends JobAction["type"]>(type: Type, fields: Fields): JobAction & { type: Type };
export function parseJobAction(type: JobAction["type"], fields: Fields): JobAction {
  const { delayMs, reason, text, skipped = 0, leaseMs, secret } = parseFields(fields, ARGUMENTS);
  const missing = (name: string): never => {
    throw fields.refuse(name, "is missing");
  };
  switch (type) {
    case "log":
      return { type, text: text ?? missing("text"), skipped };
    case "extend":
      return { type, leaseMs };
    case "lease":
      return { type, leaseMs: leaseMs ?? missing("lease"), secret: secret || missing("secret") };
    default:
      return { type, delayMs, reason: shortenReason(reason) };
  }
}

/** Formats the arguments of an action as fields. */
export function formatJobAction({ type: _, ...values }: JobAction): Record<string, string> {
  return formatFields(values, ARGUMENTS);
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
  throw fields.refuse(name, `takes ${syntax.expected}, not ${JSON.stringify(text.slice(0, MAX_QUOTED))}`);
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
