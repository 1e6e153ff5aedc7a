/**
 * Parses the line with which a persistent command answers a job, such as `{"ack": ID, "result": 42}`.
 *
 * @module
 */
import { RESULT } from "../../../../core/work/fields.ts";
import { type JobOutcome, shortenReason } from "../../../../core/work/job.ts";
import { extractRawField, tryParseJson } from "../../../../platform/encoding/json.ts";

/** The answers, by the fields that name them. These are the methods of a job in the library. */
const ANSWER_TYPES = { ack: "done", retry: "retry", fail: "fail", release: "release" } as const;

/** The field that names a job. */
const ID_FIELD = /"(?:ack|retry|fail|release)"\s*:\s*("(?:[^"\\]|\\.)*")/g;

/** Maximum number of places in a line at which its answer may begin. Each costs a parse of the rest. */
const MAX_STARTS = 100;

const INVALID_ANSWER_REASON = "its answer is not JSON, which has no NaN or Infinity; the job's output has that line";

/** The answer of a persistent command. */
export interface CommandAnswer {
  readonly outcome: JobOutcome;
  /** The field `delay` as text; empty without one. */
  readonly delayText?: string;
  /** The JSON of the result, which may be too long for the job's record. */
  readonly result?: string | undefined;
  /** Time until the worker takes another job in place of this one, in milliseconds. */
  readonly restMs?: number;
}

/** A line that ends with an answer. */
export interface AnswerLine extends CommandAnswer {
  /** Id of the job. */
  readonly id: string;
  /** The output before the answer. */
  readonly output: string;
}

/**
 * Parses a line of standard output.
 *
 * @param isOpen whether the process has the job with an id
 * @returns `undefined` if the line answers no such job
 */
export function parseAnswerLine(line: string, isOpen: (id: string) => boolean): AnswerLine | undefined {
  const parse = (start: number) => {
    const json = line.slice(start);
    const value = tryParseJson(json)?.value;
    return value === undefined ? undefined : { start, answer: readAnswer(json, Object(value), isOpen) };
  };
  let parsed = parse(0);
  if (parsed === undefined && line.trimEnd().endsWith("}")) {
    const field = line.matchAll(ID_FIELD).map(({ 1: json, index }) => ({ id: `${tryParseJson(json)?.value}`, index }))
      .find(({ id }) => isOpen(id));
    if (field === undefined) return undefined;
    // Output that lacks its newline may come before the answer.
    const starts = Array.from(line.slice(0, field.index).matchAll(/\{/g), ({ index }) => index).slice(-MAX_STARTS);
    parsed = starts.values().map(parse).find(Boolean);
    // With Python's `NaN`, for example, the job would never end.
    const outcome = { type: "retry", reason: INVALID_ANSWER_REASON } as const;
    if (parsed === undefined) return { id: field.id, outcome, output: `${line}\n` };
  }
  return parsed?.answer && { ...parsed.answer, output: line.slice(0, parsed.start) };
}

function readAnswer(
  json: string,
  fields: Readonly<Record<string, unknown>>,
  isOpen: (id: string) => boolean,
): Omit<AnswerLine, "output"> | undefined {
  for (const [name, type] of Object.entries(ANSWER_TYPES)) {
    const id = fields[name];
    if (typeof id !== "string" || !isOpen(id)) continue;
    if (type !== "done") {
      const reason = shortenReason(toText(fields.reason) || undefined);
      return { id, outcome: { type, reason }, delayText: toText(fields.delay) };
    }
    const result = "result" in fields ? extractRawField(json, "result") : undefined;
    return { id, outcome: { type, result: result && RESULT.parse(result) }, result };
  }
}

function toText(value: unknown): string {
  return typeof value === "string" ? value : value === undefined || value === null ? "" : JSON.stringify(value);
}
