/**
 * Parses the request that a client writes into `event`: filters, and options that select their events.
 *
 * @module
 */
import type { RawSubscribeOptions } from "../../core/bus/bus.ts";
import type { Position, StartPosition } from "../../core/bus/position/position.ts";
import { findIntendedOption } from "../../core/bus/subscription/near_misses.ts";
import { parsePeriod } from "../../core/bus/subscription/period.ts";
import { toFilterList } from "../../core/filter/filter.ts";
import { unescapeProgramFilter } from "../../core/filter/foreign_wildcard.ts";
import { Errno, NinepError } from "./error.ts";

/** The request of one fid. */
export interface EventRequest {
  /** Filters, of which one must match an event. */
  readonly filters: readonly string[];
  /** Where the subscription begins. */
  readonly from: StartPosition;
  /** Where the subscription ends, if it does. */
  readonly until: RawSubscribeOptions["until"];
  /** The end of the stored events when the subscription began, if the client resumes it. */
  readonly end?: Position;
  /** Whether to write every payload in base64. */
  readonly base64: boolean;
  /** Whether the first record is the position where the events begin, and each event and gap has its position. */
  readonly reportsPosition: boolean;
  /** Whether to send the expired events, too. */
  readonly includeExpired?: boolean;
}

/** The request of a client that reads before it writes. */
export const DEFAULT_REQUEST: EventRequest = {
  filters: [">"],
  from: "now",
  until: undefined,
  base64: false,
  reportsPosition: false,
};

/** Maximum characters of a request. */
const MAX_CHARACTERS = 64 * 1024;

/** Words, which white space separates. An id or a time in quotes may have white space. */
const WORD_PATTERN = /(?:after|before|since|until)="(?:[^"\\]|\\.)*"(?!\S)|\S+/gs;

/** An option. A filter of this form is an error. */
const OPTION_PATTERN = /^(replay|since|after|before|until|end|payload|tell|expired)=(.*)$/s;

/** Whether a word of a request is an option, so that it cannot be a filter. */
export function isOption(word: string): boolean {
  return OPTION_PATTERN.test(word);
}

/**
 * Parses a request:
 * `FILTER... [replay=all | replay=latest | replay=retained | replay=N [before=ID] | since=TIME | after=ID |
 * after=POSITION] [until=now | until=TIME] [end=POSITION] [payload=base64] [tell=position] [expired=include]`.
 * Without a filter, it matches every event. An id may be a JSON string, since the ids of a directory's events are names
 * of files, which may have white space. So may a time.
 *
 * @param text words separated by white space
 * @throws {FilterError} If one of the filters is invalid.
 * @throws {NinepError} If an option is invalid, or a filter follows it.
 */
export function parseRequest(text: string): EventRequest {
  checkLength(text);
  const words = text.match(WORD_PATTERN) ?? [];
  if (words.length === 0) {
    throw createInvalidRequestError("the request is empty: write filters, such as > for every event");
  }
  words.forEach(refuseNearMiss);
  const firstOption = words.findIndex(isOption);
  const [filters, optionWords] = firstOption < 0
    ? [words, []]
    : [words.slice(0, firstOption), words.slice(firstOption)];
  const options = new Map<string, string>();
  for (const word of optionWords) {
    const [, name, value] = OPTION_PATTERN.exec(word) ?? [];
    if (name === undefined) {
      throw createMisplacedWordError(word);
    }
    if (options.has(name)) throw createInvalidRequestError(`${name}= is there more than once; write it once`);
    options.set(name, parseValue(name, value));
  }
  const { from = "now", until } = parsePeriod({ get: (name) => options.get(name), refuse: createInvalidRequestError });
  if (options.get("end") === "") throw createInvalidRequestError("end= takes a position");
  const isSet = (name: string, word: string) => {
    const value = options.get(name) ?? word;
    if (value !== word) throw createInvalidRequestError(`${name}= takes ${word}, not ${JSON.stringify(value)}`);
    return options.has(name);
  };
  const format = { base64: isSet("payload", "base64"), reportsPosition: isSet("tell", "position") };
  const period = { from, until, end: options.get("end"), includeExpired: isSet("expired", "include") };
  return { filters: toFilterList(filters.length > 0 ? filters.map(unescapeProgramFilter) : ">"), ...period, ...format };
}

/** Refuses a word that is meant as an option, and would be taken for a filter. */
function refuseNearMiss(word: string): void {
  const name = /^[\w-]+(?==)/.exec(word)?.[0];
  const intended = name === undefined || isOption(word) ? undefined : findIntendedOption(name);
  if (intended === undefined) return;
  const remedy = intended.name === "topic" ? "the filter alone" : `${intended.name}=, which takes ${intended.expected}`;
  throw createInvalidRequestError(`${name}= is unknown; write ${remedy}`);
}

/**
 * Checks the length of a request.
 *
 * @throws {NinepError} If the request is too long.
 */
export function checkLength(text: string): void {
  if (text.length <= MAX_CHARACTERS) return;
  throw createInvalidRequestError(`the request has ${text.length} characters, and ${MAX_CHARACTERS} are allowed`);
}

/** Returns the error for a word after an option. It is a filter, or the rest of a value such as `90 min`. */
export function createMisplacedWordError(word: string): Error {
  return createInvalidRequestError(
    `${JSON.stringify(word)} stands after an option: write filters before options, and quote a value with spaces`,
  );
}

function parseValue(name: string, value: string): string {
  if ((name === "after" || name === "before") && (value === "" || value === '""')) {
    throw createInvalidRequestError(`${name}= takes the id of an event${name === "after" ? ", or a position" : ""}`);
  }
  if (!value.startsWith('"')) return value;
  try {
    return JSON.parse(value);
  } catch {
    throw createInvalidRequestError(`${name}= takes a word, or a JSON string, not ${value}`);
  }
}

/** Returns the error for a request that is malformed. */
export function createInvalidRequestError(message: string): NinepError {
  return new NinepError(message, Errno.EINVAL);
}
