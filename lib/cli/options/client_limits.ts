/**
 * The option `--limit` of the servers: what each name with a restricted token may use.
 *
 * @module
 */
import type { ClientLimiterOptions, ClientLimits } from "../../servers/auth/limiter.ts";
import { UsageError } from "../errors.ts";
import type { OptionTable } from "./command.ts";
import { parseBytes, parseCount } from "./quantity.ts";

const DEFAULTS = "events=1000,bytes=1M,connections=100,schedules=100,scheduled-bytes=1M,cpu=50";

/** The option, for help and the parser. */
export const LIMIT_OPTION = {
  limit: {
    value: "LIMITS",
    many: true,
    help: "change the LIMITS of each name with a restricted token, such as events=20 or cpu=10; " +
      `the defaults are ${DEFAULTS.replaceAll(",", ", ")}. Events and bytes are a second, ` +
      "cpu is a percentage of the server's time, and none lifts a limit. " +
      "With name=NAME, LIMITS are for that name alone. Can be repeated",
  },
} as const satisfies OptionTable;

const WORDS = new Map<string, readonly [keyof ClientLimits, typeof parseBytes]>([
  ["events", ["events", parseCount]],
  ["bytes", ["bytes", parseBytes]],
  ["connections", ["connections", parseCount]],
  ["schedules", ["schedules", parseCount]],
  ["scheduled-bytes", ["scheduledBytes", parseBytes]],
  ["cpu", ["cpu", parseCount]],
]);

/**
 * Parses the values of `--limit`.
 *
 * @param texts For example, `events=20,bytes=64K` and `name=importer,events=none`.
 * @throws {UsageError} If one has another form.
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
