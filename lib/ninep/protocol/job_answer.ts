/**
 * The answers to a job, as a client writes them into a file of `work`: `done`, `retry [MS] [REASON]`, `fail [REASON]`
 * and `release [MS [REASON]]`. With `extend`, it keeps the job for longer. `log[+SKIPPED] TEXT` adds to its output.
 *
 * @module
 */
import type { JobAction } from "../../bus/job.ts";
import { Errno, NinepError } from "./error.ts";

const ANSWER = /^\s*(done|retry|fail|release|extend)(?!\S)(.*)$/s;
const LOG = /^log(?:\+(\d{1,15}))? (.*)$/s;

/**
 * A time in milliseconds, or `-` for the worker's backoff, and a reason. 13 digits are 300 years, so dates stay valid.
 */
const RETRY = /^(?:(\d{1,13}|-)(?!\S)\s*)?(.*)$/s;
const RELEASE = /^(?:(\d{1,13})(?:\s+(.*))?)?$/s;

/**
 * Parses an answer.
 *
 * @param text the text that a client has written
 * @returns `undefined` if it does not begin as an answer
 * @throws {NinepError} If the rest of the answer is invalid.
 */
export function parseAnswer(text: string): JobAction | undefined {
  const [, skipped = "0", output] = LOG.exec(text) ?? [];
  if (output !== undefined) return { type: "log", text: output, skipped: Number(skipped) };
  const [, type, words = ""] = ANSWER.exec(text) ?? [];
  const rest = words.trim();
  switch (type) {
    case "retry": {
      const [, delay, reason] = RETRY.exec(rest) ?? [];
      const delayMs = delay === undefined || delay === "-" ? undefined : Number(delay);
      return { type, delayMs, reason: reason || undefined };
    }
    case "fail":
      return { type, reason: rest || undefined };
    case "release": {
      const [whole, delay = "0", reason] = RELEASE.exec(rest) ?? [];
      if (whole === undefined) throw invalid(`release takes a time in milliseconds, not ${JSON.stringify(rest)}`);
      return { type, delayMs: Number(delay), reason };
    }
    case "done":
    case "extend":
      if (rest !== "") throw invalid(`${type} takes no value, but has ${JSON.stringify(rest)}`);
      return { type };
  }
}

function invalid(message: string): NinepError {
  return new NinepError(message, Errno.EINVAL);
}
