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
const MAX_DELAY_MS = 1e13 - 1;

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

/**
 * Formats an answer so that {@linkcode parseAnswer} reads the same.
 *
 * @param answer any answer
 */
export function formatAnswer(answer: JobAction): string {
  switch (answer.type) {
    case "done":
    case "extend":
      return answer.type;
    case "retry":
      return `retry ${answer.delayMs === undefined ? "-" : millisecondsOf(answer.delayMs)} ${answer.reason ?? ""}`;
    case "fail":
      return `fail ${answer.reason ?? ""}`;
    case "release":
      return `release ${millisecondsOf(answer.delayMs ?? 0)} ${answer.reason ?? ""}`;
    case "log":
      return `log+${answer.skipped} ${answer.text}`;
  }
}

function millisecondsOf(delayMs: number): number {
  return Math.min(MAX_DELAY_MS, Math.max(0, Math.ceil(delayMs)));
}

function invalid(message: string): NinepError {
  return new NinepError(message, Errno.EINVAL);
}
