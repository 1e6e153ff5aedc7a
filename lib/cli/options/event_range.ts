/**
 * Selects the events that `ollie sub` prints, by its options.
 *
 * @module
 */
import type { RawSubscribeOptions } from "../../core/bus/bus.ts";
import { isLiteral } from "../../core/filter/filter.ts";
import { formatTime, systemClock } from "../../platform/time/clock.ts";
import { UsageError } from "../errors.ts";
import { parseCount } from "./quantity.ts";
import { parseEndTime, parseStartTime } from "./time.ts";

/** The given options that select events. `ollie events` lacks the last three. */
export interface RangeOptions {
  readonly all: boolean;
  readonly count: string | undefined;
  readonly latest: boolean;
  readonly retained: boolean;
  readonly last: string | undefined;
  readonly since: string | undefined;
  readonly after: string | undefined;
  readonly until: string | undefined;
  readonly cursor: string | undefined;
  readonly monitor?: boolean;
  readonly historic?: boolean;
  readonly new?: boolean;
}

/** The selected events. */
export interface EventRange {
  /** The first event. `undefined` stands for the default of the bus: all stored ones, or new ones. */
  readonly from: RawSubscribeOptions["from"];
  /** Where the events end, if they do. */
  readonly until: RawSubscribeOptions["until"];
  /** Maximum number of events. */
  readonly count: number;
  /** Whether all selected events are already stored, so that the subscription does not wait. */
  readonly isStored: boolean;
}

/**
 * Parses the options that select events.
 *
 * Without an option that selects several events, `ollie sub` prints one.
 *
 * @throws {UsageError} If an option cannot be read, or two do not go together.
 */
export function parseRange(options: RangeOptions): EventRange {
  const { monitor, latest, retained, last, since, until, cursor } = options;
  const from = parseStartPosition(options);
  const start = typeof from === "object" && "since" in from ? from.since : undefined;
  const end = until === undefined || until === "now" ? until : { before: parseEndTime(until, "--until", start) };
  if (start !== undefined && typeof end === "object" && end.before < start) {
    throwConflict(`--since ${since}`, `--until ${until}`, "the period ends before it begins; swap them");
  }
  const isPeriod = latest || last !== undefined || since !== undefined;
  const isAll = options.all ||
    (!monitor && (retained || (isPeriod && options.count === undefined && end === undefined)));
  const count = options.count !== undefined
    ? parseCount(options.count, "--count")
    : monitor || isAll || end !== undefined
    ? Infinity
    : 1;
  const isPast = end === "now" || (end !== undefined && end.before <= formatTime(systemClock()));
  const isStored = isAll || isPast;

  if (options.all && monitor) throwConflict("--all", "--monitor", "--all exits after the stored events");
  if (options.new && isStored && cursor === undefined) {
    throwConflict("--new", options.all ? "--all" : "an --until in the past", "--new leaves out the stored events");
  }
  const snapshotFlag = latest ? "--latest" : retained ? "--retained" : undefined;
  if (cursor !== undefined && (snapshotFlag !== undefined || last !== undefined)) {
    throwConflict(snapshotFlag ?? "--last", "--cursor", "a cursor resumes after the events that have been printed");
  }
  if (snapshotFlag !== undefined && typeof end === "object") {
    throwConflict(snapshotFlag, "--until", `${snapshotFlag} prints only the current event of each topic`);
  }
  return {
    // Not every bus keeps events, so ask for stored ones only with these options.
    from: from ?? (isStored || cursor !== undefined ? "start" : undefined),
    until: isAll && !isPast ? "now" : end,
    count,
    isStored,
  };
}

/** Whether a range has at most one event, whatever the bus holds. */
export function selectsOneEvent({ from, until, count }: EventRange, filters: readonly string[]): boolean {
  if (count === 1) return true;
  if (until !== "now") return false;
  if (from === "latest" || from === "retained") return filters.length === 1 && isLiteral(filters[0]);
  return typeof from === "object" && "last" in from && from.last === 1;
}

/** Reads the option for the first event. */
function parseStartPosition(options: RangeOptions): RawSubscribeOptions["from"] {
  const { historic, latest, retained, last, since, after } = options;
  const startFlags = [
    historic && "--historic",
    options.new && "--new",
    latest && "--latest",
    retained && "--retained",
    last !== undefined && "--last",
    since !== undefined && "--since",
    after !== undefined && "--after",
  ];
  const [first, second] = startFlags.filter((name) => typeof name === "string");
  if (second !== undefined) throwConflict(first, second, "events have one start");
  if (historic) return "start";
  if (options.new) return "now";
  if (latest) return "latest";
  if (retained) return "retained";
  if (last !== undefined) return { last: parseCount(last, "--last") };
  if (after !== undefined) return { after };
  return since === undefined ? undefined : { since: parseStartTime(since, "--since") };
}

function throwConflict(one: string, other: string, reason: string): never {
  throw new UsageError(`${one} and ${other} do not go together: ${reason}`);
}
