/**
 * The rules for the options of a bus's methods.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";
import {
  acceptAny,
  acceptIntegers,
  acceptWords,
  BOOLEAN,
  FUNCTION,
  MILLISECONDS,
  OBJECT,
} from "../../platform/runtime/options.ts";
import { checkOptions, isRecord, type OptionRules, SIGNAL, TEXT } from "../../platform/runtime/options.ts";
import { MAX_DELAY_MS } from "../../platform/time/parse.ts";
import type { RawPublishOptions, RequestOptions } from "../bus/bus.ts";
import { isIdempotencyKey, isKeyForMs, KEY_CHARACTERS, KEY_FOR_RANGE } from "../bus/publish/options.ts";
import { findIntendedOption } from "../bus/subscription/near_misses.ts";
import { isPriority, normalizeHeaders, PRIORITY_RANGE, RETAIN_HEADER } from "../event/headers.ts";
import type { BatchWorkOptions, PublishOptions, SubscribeOptions, WorkOptions } from "./bus.ts";

/** GraphQL Yoga takes the id as an argument of its own. Here, the next argument then counts as the options. */
export const ID_HINT = 'an id belongs in the name, as in "type:id" or { type, id }';

export const KEY_RULE = { expected: `a string of ${KEY_CHARACTERS}`, accepts: isIdempotencyKey };

const PUBLISH_RULES: OptionRules<PublishOptions> = {
  key: KEY_RULE,
  keyForMs: { expected: `a number of milliseconds, ${KEY_FOR_RANGE}`, accepts: isKeyForMs },
  delayMs: {
    expected: "a number of milliseconds from 0, up to 100 years",
    accepts: (value) => typeof value === "number" && value >= 0 && value <= MAX_DELAY_MS,
  },
  due: {
    expected: "a valid Date, or a string such as '2099-12-24T18:00Z'",
    // Not `instanceof`: fake timers replace the class.
    accepts: (value) => typeof value === "string" || (isRecord(value) && "getTime" in value && !isNaN(Number(value))),
  },
  cron: TEXT,
  timeZone: TEXT,
  ttlMs: MILLISECONDS,
  priority: { expected: PRIORITY_RANGE, accepts: isPriority },
  retain: BOOLEAN,
  headers: OBJECT,
};

export const REQUEST_RULES: OptionRules<RequestOptions> = {
  headers: OBJECT,
  timeoutMs: MILLISECONDS,
  key: KEY_RULE,
  signal: SIGNAL,
};

export const SUBSCRIBE_RULES: OptionRules<SubscribeOptions> = {
  from: acceptAny(acceptWords("now", "start", "latest", "retained"), {
    expected: "{ after: id }, { last: count } or { since: time }, where an id and a time are strings",
    accepts: (value) =>
      hasMembers(value, { after: TEXT }) || hasMembers(value, { since: TEXT }) ||
      hasMembers(value, { last: acceptIntegers(0), before: { accepts: (id) => id === undefined || TEXT.accepts(id) } }),
  }),
  until: acceptAny(acceptWords("now"), {
    expected: "{ before: time }, where the time is a string",
    accepts: (value) => hasMembers(value, { before: TEXT }),
  }),
  cursor: acceptAny(TEXT, OBJECT),
  widenCursor: BOOLEAN,
  ack: acceptWords("next", "manual"),
  signal: SIGNAL,
  onGap: FUNCTION,
};

/** Returns the option of a subscription that an unknown name probably means. Here, `from` names each kind of start. */
export function findSubscribeOption(name: string): keyof SubscribeOptions | undefined {
  const intended = findIntendedOption(name)?.name;
  if (intended === undefined || intended === "topic") return undefined;
  return intended === "until" ? intended : "from";
}

export const WORK_RULES: OptionRules<WorkOptions> = {
  concurrency: { ...acceptIntegers(1), accepts: (value) => Number.isSafeInteger(value) && Number(value) >= 1 },
  retries: acceptIntegers(0),
  backoffMs: {
    expected: "the first and the longest delay in milliseconds, such as [1000, 300_000]",
    accepts: (value) => Array.isArray(value) && value.length === 2 && value.every(MILLISECONDS.accepts),
  },
  timeoutMs: {
    expected: "a number of milliseconds above 0",
    accepts: (value) => typeof value === "number" && value > 0,
  },
  closeTimeoutMs: MILLISECONDS,
  onError: FUNCTION,
  reply: BOOLEAN,
  from: acceptAny(acceptWords("start", "now"), {
    expected: "{ since: time }, where the time is a string",
    accepts: (value) => hasMembers(value, { since: TEXT }),
  }),
  order: acceptWords("none", "topic", "id"),
  rate: acceptAny({
    expected: "{ jobs, periodMs }",
    accepts: (value) => hasMembers(value, { jobs: acceptIntegers(1), periodMs: MILLISECONDS }),
  }, acceptWords(null)),
  limit: acceptAny(acceptIntegers(1), acceptWords(null)),
  limitPerId: acceptAny(acceptIntegers(1), acceptWords(null)),
  coalesce: BOOLEAN,
  announce: BOOLEAN,
  history: acceptIntegers(0),
  worker: TEXT,
  sync: BOOLEAN,
  signal: SIGNAL,
};

const { reply: _, ...SHARED_WORK_RULES } = WORK_RULES;

export const BATCH_WORK_RULES: OptionRules<BatchWorkOptions> = {
  ...SHARED_WORK_RULES,
  batchSize: WORK_RULES.concurrency,
  batchWaitMs: MILLISECONDS,
};

/** Whether a value is an object that has exactly these members. */
function hasMembers(value: unknown, rules: Record<string, { accepts(value: unknown): boolean }>): boolean {
  return isRecord(value) && Object.keys(value).every((name) => name in rules) &&
    Object.entries(rules).every(([name, rule]) => rule.accepts(value[name]));
}

/**
 * Checks the options of an event, and converts them for a backend.
 *
 * @throws {BusError} If an option is unknown or wrong, or two of them give a time.
 */
export function toRawPublishOptions(topic: string, options: PublishOptions): RawPublishOptions {
  checkOptions("publish an event", options, PUBLISH_RULES, ID_HINT);
  const { delayMs, due, retain, ...others } = options;
  if (Number(delayMs !== undefined) + Number(due !== undefined) + Number(others.cron !== undefined) > 1) {
    throw new BusError("invalid", "cannot publish an event: it has several times; pass one of delayMs, due and cron");
  }
  const headers = retain ? { ...others.headers, [RETAIN_HEADER]: "true" } : others.headers;
  const converted = { ...others, headers: normalizeHeaders(topic, headers) };
  if (delayMs !== undefined) return { ...converted, due: new Date(Date.now() + delayMs).toISOString(), isDelay: true };
  return due === undefined ? converted : { ...converted, due: typeof due === "string" ? due : due.toISOString() };
}
