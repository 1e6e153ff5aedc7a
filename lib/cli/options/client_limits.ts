/**
 * The option `--limit` of the hub: the rate limits and quotas of each user with a restricted token.
 *
 * @module
 */
import type { ClientLimiterOptions } from "../../servers/auth/limiter.ts";
import type { ClientLimits } from "../../servers/auth/usage.ts";
import { UsageError } from "../errors.ts";
import type { OptionTable } from "./command.ts";
import { parseBytes, parseCount } from "./quantity.ts";

const DEFAULTS =
  "events=1000,bytes=1M,connections=100,schedules=100,scheduled-bytes=1M,keys=1000000,sessions=1000,cpu=50";

/** The definition of `--limit`, for the help and the parser. */
export const LIMIT_OPTION = {
  limit: {
    heading: "Rate limits and other limits",
    value: "LIMITS",
    many: true,
    help: `set per-user rate limits, such as events=20 (events a second), for users with a restricted token (one
with limited permissions); the defaults are ${DEFAULTS.replaceAll(",", ", ")}. events and bytes count per second,
and cpu is a percentage of the hub's time. The value none removes a limit. With name=NAME, LIMITS apply only to that
user. Can be repeated`,
  },
} as const satisfies OptionTable;

const WORDS = new Map<string, readonly [keyof ClientLimits, typeof parseBytes]>([
  ["events", ["events", parseCount]],
  ["bytes", ["bytes", parseBytes]],
  ["connections", ["connections", parseCount]],
  ["schedules", ["schedules", parseCount]],
  ["scheduled-bytes", ["scheduledBytes", parseBytes]],
  ["keys", ["keys", parseCount]],
  ["sessions", ["sessions", parseCount]],
  ["cpu", ["cpu", parseCount]],
]);

/**
 * Parses the values of `--limit`.
 *
 * @param texts values such as `events=20,bytes=64K` and `name=importer,events=none`
 * @throws {UsageError} If a value has another form.
 */
export function parseClientLimits(texts: readonly string[]): ClientLimiterOptions {
  let defaults: ClientLimits = {};
  const limitsByName = new Map<string, ClientLimits>();
  for (const text of texts) {
    const { names, limits } = parseRule(text);
    if (names.length === 0) defaults = { ...defaults, ...limits };
    for (const name of names) limitsByName.set(name, { ...limitsByName.get(name), ...limits });
  }
  return { ...defaults, names: Object.fromEntries(limitsByName) };
}

function parseRule(text: string): { readonly names: readonly string[]; readonly limits: ClientLimits } {
  const names: string[] = [];
  const limits: { -readonly [_ in keyof ClientLimits]: number } = {};
  for (const part of text.split(",")) {
    const [, word, value] = /^([^=]+)=(.+)$/.exec(part) ?? [];
    const [limit, parse] = WORDS.get(word) ?? [];
    if (word === "name") names.push(value);
    else if (limit && parse) limits[limit] = value === "none" ? Infinity : parse(value, `--limit ${word}`);
    else throw new UsageError(`--limit takes limits such as ${DEFAULTS}, and name=NAME; not ${JSON.stringify(part)}`);
  }
  return { names, limits };
}
