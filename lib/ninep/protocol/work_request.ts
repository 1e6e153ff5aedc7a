/**
 * The request that a worker writes into a file of `work`: the filters of the group, then options.
 *
 * @module
 */
import type { WorkOptions } from "../../bus/work.ts";
import { filterList } from "../../filter/filter.ts";
import { Errno, NinepError } from "./error.ts";
import { checkLength } from "./request.ts";

/** The request of one fid. */
export interface WorkRequest {
  /** Filters of the group; `undefined` stands for those that it has. */
  readonly filters: readonly string[] | undefined;
  /** Options of the worker. */
  readonly options: WorkOptions;
  /** Whether to write every payload in base64. */
  readonly base64: boolean;
}

/** The request of a worker that reads before it writes. */
export const ANY_JOB: WorkRequest = { filters: undefined, options: { worker: "9P client" }, base64: false };

const OPTION = /^([a-z]+)=(.*)$/s;
const BACKOFF = /^(\d{1,13})\.\.(\d{1,13})$/;
const RATE = /^([1-9]\d{0,12})\/([1-9]\d{0,12})$/;
const NUMBER = /^\d{1,13}$/;
const OPTIONS = "retries=N, backoff=MS..MS, order=topic, from=now, worker=NAME, grace=MS, sync=no, rate=N/MS, " +
  "limit=N, announce=yes, history=N or payload=base64";

/**
 * Parses a request: `[FILTER...] [OPTION=VALUE...]`.
 *
 * @param text words separated by white space
 * @throws {FilterError} If one of the filters is invalid.
 * @throws {NinepError} If an option is invalid or unknown. A filter that looks like one is written as a JSON string.
 */
export function parseWorkRequest(text: string): WorkRequest {
  checkLength(text);
  const filters: string[] = [];
  let request = ANY_JOB;
  for (const word of wordsIn(text)) {
    const [, name, value] = OPTION.exec(word) ?? [];
    if (name === undefined) filters.push(textOfWord(word));
    else if (name === "payload" && value === "base64") request = { ...request, base64: true };
    else request = { ...request, options: { ...request.options, ...optionIn(word, name, textOfWord(value)) } };
  }
  return filters.length === 0 ? request : { ...request, filters: filterList(filters) };
}

function optionIn(word: string, name: string, value: string): WorkOptions {
  switch (name) {
    case "retries":
    case "history":
      if (NUMBER.test(value)) return { [name]: Number(value) };
      break;
    case "grace":
      if (NUMBER.test(value)) return { graceMs: Number(value) };
      break;
    case "limit":
      if (value === "none") return { limit: null };
      if (NUMBER.test(value) && Number(value) > 0) return { limit: Number(value) };
      break;
    case "rate": {
      if (value === "none") return { rate: null };
      const [, jobs, period] = RATE.exec(value) ?? [];
      if (jobs !== undefined) return { rate: { jobs: Number(jobs), periodMs: Number(period) } };
      break;
    }
    case "announce":
    case "sync":
      if (value === "yes" || value === "no") return { [name]: value === "yes" };
      break;
    case "backoff": {
      const [, first, longest] = BACKOFF.exec(value) ?? [];
      if (first !== undefined) return { backoffMs: [Number(first), Number(longest)] };
      break;
    }
    case "order":
      if (value === "topic" || value === "none") return { order: value };
      break;
    case "from":
      if (value === "start" || value === "now") return { from: value };
      break;
    case "worker":
      return { worker: value };
  }
  throw new NinepError(`${word} is not an option: write ${OPTIONS}`, Errno.EINVAL);
}

// The words that a client writes into the files in `work`. White space separates them. A word with white
// space, or one that would have another meaning, is written as a JSON string.

const WORDS = /(?:[a-z]+=)?"(?:[^"\\]|\\.)*"(?!\S)|\S+/gs;

/**
 * Splits a text into words. Those that are JSON strings stay so.
 *
 * @param text any text
 */
export function wordsIn(text: string): readonly string[] {
  return text.match(WORDS) ?? [];
}

/**
 * Returns the text that a word stands for.
 *
 * @param word a word, or a JSON string
 * @throws {NinepError} If it begins as a JSON string and is none.
 */
export function textOfWord(word: string): string {
  if (!word.startsWith('"')) return word;
  try {
    return JSON.parse(word);
  } catch {
    throw new NinepError(`${word} is not a JSON string`, Errno.EINVAL);
  }
}
