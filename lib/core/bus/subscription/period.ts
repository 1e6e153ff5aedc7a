/**
 * Parses the options that select events, which are the same on all interfaces: `replay=latest`, `since=10m`,
 * `until=now`.
 *
 * @module
 */
import { createPublicError } from "../../../platform/errors/bus_error.ts";
import { quoteStart } from "../../../platform/runtime/options.ts";
import { resolveTime, type TimeRole } from "../../../platform/time/parse.ts";
import type { RawWorkOptions } from "../../work/work.ts";
import type { RawSubscribeOptions } from "../bus.ts";
import type { StartPosition } from "../position/position.ts";

/** The options that say where a subscription begins. A request has one of them at most. */
const START_OPTIONS = ["after", "replay", "since"] as const;

const TIME_HINT = "a length of time such as 10m, or a time";

/** Where a subscription begins and ends. */
type Period = Pick<RawSubscribeOptions, "from" | "until">;

/** The options of a request, as an interface has them. */
export interface PeriodOptions {
  /** Returns the text of an option; `undefined` if the request lacks it. */
  get(name: typeof START_OPTIONS[number] | "before" | "until"): string | undefined;
  /** Returns an option's name as a client writes it. `@default NAME=` */
  spell?(name: string): string;
  /** Returns the interface's error. */
  refuse(message: string): Error;
}

/**
 * Parses where a subscription begins and ends. Each is `undefined` if the request does not say.
 *
 * @throws {Error} The interface's error, if an option is invalid, or two do not go together.
 */
export function parsePeriod(options: PeriodOptions): Period {
  const { get, spell = (name) => `${name}=`, refuse } = options;
  const [first, second] = START_OPTIONS.filter((name) => get(name) !== undefined);
  if (second !== undefined) {
    throw refuse(`${spell(first)} and ${spell(second)} both say where to begin; use one of them`);
  }
  const refuseValue = (name: string, text: string, expected: string) =>
    refuse(`${spell(name)} takes ${expected}, not ${quoteStart(text)}`);
  const parseBound = (name: "since" | "until", role: TimeRole, expected: string, start?: string) => {
    const text = get(name);
    if (text === undefined) return undefined;
    const time = resolveTime(text, role, start);
    if (time === undefined) throw refuseValue(name, text, expected);
    if (typeof time === "string") return time;
    throw refuse(`${spell(name)} cannot be ${quoteStart(text)}: ${time.reason}`);
  };
  const after = get("after");
  const replayText = get("replay");
  const replay = replayText === undefined ? undefined : parseReplay(replayText);
  if (replayText !== undefined && replay === undefined) {
    throw refuseValue("replay", replayText, "all, latest, retained or a number of events");
  }
  const since = parseBound("since", "start", TIME_HINT);
  const until = get("until") === "now" ? "now" : parseBound("until", "end", `now, ${TIME_HINT}`, since);
  const before = get("before");
  if (before !== undefined && typeof replay !== "object") {
    throw refuse(`${spell("before")} needs ${spell("replay")} with a number of events`);
  }
  const stored = before !== undefined && typeof replay === "object" ? { ...replay, before } : replay;
  const period: Period = {
    from: after !== undefined ? { after } : since !== undefined ? { since } : stored,
    until: until === undefined || until === "now" ? until : { before: until },
  };
  const conflict = findPeriodConflict(period);
  if (conflict !== undefined) throw refuse(conflict);
  return period;
}

/**
 * Returns why a start and an end do not go together; `undefined` if they do. A stream has only the present retained
 * and latest events at hand, so an end time would omit each topic that has changed since.
 */
function findPeriodConflict({ from, until }: Period): string | undefined {
  if (typeof until !== "object" || (from !== "latest" && from !== "retained")) return undefined;
  return `the ${from} events are known only for the present, not for an end time; end at "now", or replay all events`;
}

function parseReplay(text: string): StartPosition | undefined {
  if (text === "all") return "start";
  if (text === "latest" || text === "retained") return text;
  const last = /^\d+$/.test(text) ? Number(text) : NaN;
  if (!Number.isSafeInteger(last)) return undefined;
  return last === 0 ? "now" : { last };
}

/** Returns the option for a start position, which {@linkcode parsePeriod} reads. */
export function formatStart(
  from: StartPosition,
): { after?: string; replay?: string | number; before?: string; since?: string } {
  if (typeof from === "string") return { replay: from === "now" ? 0 : from === "start" ? "all" : from };
  if (!("last" in from)) return from;
  return from.before === undefined || from.last === 0
    ? { replay: from.last }
    : { replay: from.last, before: from.before };
}

/**
 * Checks the period of a subscription, and converts its times to the form of `formatTime`.
 *
 * @throws {BusError} If a time is invalid, or the start and the end do not go together.
 */
export function normalizePeriod(options: RawSubscribeOptions): RawSubscribeOptions {
  const conflict = findPeriodConflict(options);
  if (conflict !== undefined) throw createPublicError("invalid", `cannot subscribe: ${conflict}`);
  const { from, until } = options;
  const since = typeof from === "object" && "since" in from
    ? resolveBound("subscribe", from.since, "start")
    : undefined;
  const normalized = since === undefined ? options : { ...options, from: { since } };
  if (typeof until !== "object") return normalized;
  return { ...normalized, until: { before: resolveBound("subscribe", until.before, "end", since) } };
}

/**
 * Converts the time at which a new work group starts to the form of `formatTime`.
 *
 * @throws {BusError} If the time is invalid.
 */
export function normalizeGroupStart(group: string, options: RawWorkOptions): RawWorkOptions {
  if (typeof options.from !== "object") return options;
  return { ...options, from: { since: resolveBound(`work on the group ${group}`, options.from.since, "start") } };
}

function resolveBound(action: string, text: string, role: TimeRole, start?: string): string {
  const time = resolveTime(text, role, start);
  if (typeof time === "string") return time;
  const problem = time === undefined ? "; write one such as 2026-12-01T08:00Z or 10m" : `: ${time.reason}`;
  throw createPublicError("invalid", `cannot ${action}: ${JSON.stringify(text)} is not a time${problem}`);
}
