/**
 * The lines that a worker writes into a file of `work`: a request to join the group, or an action on its job.
 *
 * @module
 */
import { toFilterList } from "../../core/filter/filter.ts";
import { unescapeProgramFilter } from "../../core/filter/foreign_wildcard.ts";
import { type Fields, OPTION_NAMES, parseJobAction, parseWorkOptions } from "../../core/work/fields.ts";
import type { JobAction } from "../../core/work/job.ts";
import type { WorkRequest } from "../../core/work/work.ts";
import { parseDuration } from "../../platform/time/duration.ts";
import { checkLength, createInvalidRequestError, createMisplacedWordError } from "./request.ts";

/** The request of one fid. */
export interface WorkFileRequest extends Omit<WorkRequest, "group"> {
  /** Whether to write every payload in base64. */
  readonly base64: boolean;
}

/** A word, or an option. Its text is a JSON string if it has white space, or would have another meaning. */
const WORD_PATTERN = /(?:([a-z-]+)=)?("(?:[^"\\]|\\.)*"(?!\S)|\S+)/gs;

/**
 * Parses a request: `[FILTER...] [OPTION=VALUE...]`.
 *
 * @throws {FilterError} If one of the filters is invalid.
 * @throws {NinepError} If an option is invalid or unknown.
 */
export function parseWorkRequest(line: string): WorkFileRequest {
  checkLength(line);
  const filters: string[] = [];
  const options: Record<string, string> = {};
  for (const [word, name, value] of line.matchAll(WORD_PATTERN)) {
    if (name === undefined && !/^[a-z-]+=$/.test(word)) {
      if (Object.keys(options).length > 0) throw createMisplacedWordError(word);
      filters.push(unescapeProgramFilter(unquote(value)));
    } else if (OPTION_NAMES.includes(name) || word === "payload=base64") {
      options[name] = unquote(value);
    } else {
      throw createInvalidRequestError(`${word} is not an option: write ${OPTION_NAMES.join("=, ")}= or payload=base64`);
    }
  }
  return {
    filters: filters.length === 0 ? undefined : toFilterList(filters),
    options: parseWorkOptions(toFields(options)),
    base64: "payload" in options,
  };
}

/**
 * Parses an action: `done`, `retry [DELAY] [REASON]`, `fail [REASON]`, `release [DELAY [REASON]]`, `extend` or
 * `log TEXT`. As the delay, `-` stands for none.
 *
 * @returns `undefined` if the line does not begin as an action
 * @throws {NinepError} If the arguments of the action are invalid.
 */
export function parseAction(line: string): JobAction | undefined {
  if (line.startsWith("log ")) return parseJobAction("log", toFields({ text: line.slice("log ".length) }));
  const [type, rest] = splitWord(line.trim());
  switch (type) {
    case "done":
    case "extend":
      if (rest !== undefined) {
        throw createInvalidRequestError(`${type} takes no value, but has ${JSON.stringify(rest)}`);
      }
      return { type };
    case "fail":
      return parseJobAction(type, toFields({ reason: rest }));
    case "retry":
    case "release": {
      const [delay, reason] = rest === undefined ? [] : splitDelay(rest);
      if (delay === "-") return parseJobAction(type, toFields({ reason }));
      const hasDelay = type === "release" || parseDuration(delay ?? "") !== undefined;
      return parseJobAction(type, toFields(hasDelay ? { delay, reason } : { reason: rest }));
    }
  }
}

/** A number and its unit, which may be a part of a delay. */
const DELAY_PART_PATTERN = /([\d.]+ *[a-z][a-z\d.]*)(?: +|$)/gy;

/**
 * Splits a text after its delay, which may have several words, as in `1h 30m` or `90 min`. Each part is shorter than the
 * one before, so the reason in `5s 3 days without an answer` stays whole.
 */
function splitDelay(text: string): [delay: string, rest?: string] {
  let end = 0;
  let limitMs = Infinity;
  for (const [match, part] of text.matchAll(DELAY_PART_PATTERN)) {
    const partMs = parseDuration(part)?.milliseconds;
    if (partMs === undefined || partMs >= limitMs) break;
    end += match.length;
    if (partMs > 0) limitMs = partMs;
  }
  return end === 0 ? splitWord(text) : [text.slice(0, end).trimEnd(), text.slice(end).trimStart() || undefined];
}

function splitWord(text: string): [first: string, rest?: string] {
  const end = text.search(/\s/);
  return end < 0 ? [text] : [text.slice(0, end), text.slice(end).trimStart()];
}

function unquote(word: string): string {
  try {
    return word.startsWith('"') ? JSON.parse(word) : word;
  } catch {
    throw createInvalidRequestError(`${word} is not a JSON string`);
  }
}

function toFields(values: Readonly<Record<string, string | undefined>>): Fields {
  return { get: (name) => values[name], refuse: (name, problem) => createInvalidRequestError(`${name} ${problem}`) };
}
