/**
 * Limits of a bus: the options of `ollie prune`, and the same words in the value of `--retention`.
 *
 * @module
 */
import { findBackend } from "../../backends/registry.ts";
import { hasLimit, listRules } from "../../backends/store/retention/rules.ts";
import type { PruneLimits, PruneRule } from "../../core/bus/upkeep.ts";
import { UsageError } from "../errors.ts";
import type { OptionTable } from "./command.ts";
import { parseAge, parseBytes, parseCount } from "./quantity.ts";

/** Limits as the user typed them. */
type LimitFlags = { readonly [Name in typeof LIMIT_NAMES[number]]?: string };

/** The backends that `ollie prune` takes. */
export const PRUNABLE_BACKENDS: readonly string[] = ["directory", "sqlite", "nats"];

/** The backends that take `--retention`. Each refuses the rules that it cannot express. */
const RETENTION_BACKENDS: readonly string[] = [...PRUNABLE_BACKENDS, "redis"];

/** The only word without a value in a rule. */
const KEEP_LATEST = "keep-latest";

const LIMIT_NAMES = ["older-than", "keep", "max-bytes", "keep-per-topic", "max-bytes-per-topic"] as const;

/**
 * Reads limits.
 *
 * @param errorPrefix the text before the name of a limit in errors, such as the dashes of an option
 * @throws {UsageError} If a value is not a limit.
 */
export function parseLimits(texts: LimitFlags, errorPrefix = "--"): PruneLimits {
  const parseLimit = (name: keyof LimitFlags, parse: (text: string, option: string) => number) =>
    texts[name] === undefined ? undefined : parse(texts[name], errorPrefix + name);
  return {
    olderThanMs: parseLimit("older-than", parseAge),
    keep: parseLimit("keep", parseCount),
    maxBytes: parseLimit("max-bytes", parseBytes),
    keepPerTopic: parseLimit("keep-per-topic", parseCount),
    maxBytesPerTopic: parseLimit("max-bytes-per-topic", parseBytes),
  };
}

/** The option of the servers for the limits of their bus. */
export const RETENTION_OPTION = {
  retention: {
    value: "RULE",
    many: true,
    help: `remove old events while serving, by a RULE such as older-than=7d or keep=100000; BUS must be a directory, a
SQLite bus, NATS or Redis. RULE takes the limits of ollie prune and topic=FILTER, joined by commas:
older-than=7d,max-bytes=1G. With several rules, the first one that matches an event applies`,
  },
} as const satisfies OptionTable;

/**
 * Reads the values of `--retention`.
 *
 * @param texts values such as `topic=sensor.>,keep=50` and `older-than=7d,max-bytes=1G`
 * @throws {UsageError} If a value is not a rule or can never apply, or the bus cannot be pruned.
 */
export function parseRetention(texts: readonly string[], address: string): PruneRule[] {
  if (texts.length === 0) return [];
  if (!RETENTION_BACKENDS.includes(findBackend(address).name)) {
    throw new UsageError(`--retention needs a directory, a SQLite bus, NATS or Redis, not ${address}`);
  }
  const rules = texts.map(parseRule);
  if (!rules.some(hasLimit)) {
    throw new UsageError(`--retention ${texts.at(-1)} removes nothing: add a limit, such as older-than=7d`);
  }
  checkRules(rules);
  return rules;
}

/** @throws {UsageError} If a rule can never apply, or its limits conflict. */
export function checkRules(rules: readonly PruneRule[]): void {
  try {
    listRules({ rules });
  } catch (error) {
    throw error instanceof RangeError ? new UsageError(error.message) : error;
  }
}

function parseRule(text: string): PruneRule {
  const limits: { -readonly [Name in keyof LimitFlags]: LimitFlags[Name] } = {};
  const filters: string[] = [];
  let keepLatest = false;
  for (const word of text.split(/(?<!\\),/)) {
    const [, key, value] = /^([^=]*)=(.*)$/s.exec(word) ?? [];
    const name = LIMIT_NAMES.find((name) => name === key);
    if (key === "topic") filters.push(value.replaceAll("\\,", ","));
    else if (word === KEEP_LATEST && !keepLatest) keepLatest = true;
    else if (name !== undefined && limits[name] === undefined) limits[name] = value;
    else {
      const commaHint = filters.length === 0
        ? ""
        : "; repeat topic= for several filters, and write a comma in one as \\,";
      throw new UsageError(
        "--retention takes limits such as older-than=7d,keep=100000,max-bytes=1G, each once at most, " +
          `and topic=FILTER; not ${JSON.stringify(text)}${commaHint}`,
      );
    }
  }
  return { filter: filters.length === 0 ? ">" : filters, ...parseLimits(limits, "--retention "), keepLatest };
}
