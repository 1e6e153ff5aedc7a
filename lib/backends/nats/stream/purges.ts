/**
 * The record of a stream's purges by filter. Such a purge leaves older events of other topics, so the first sequence of
 * the stream does not show it. The record is in the stream's metadata, which readers get with its state.
 *
 * An event counts as removed once it is recorded, although it is purged a moment later. Otherwise, a subscriber that
 * begins in between would take the purge for an old one, and lose events without a gap.
 *
 * @module
 */
import { compileFilters, filterCovers } from "../../../core/filter/filter.ts";
import { BusError } from "../../../platform/errors/bus_error.ts";
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";
import type { StreamInfo } from "../library.ts";
import { coversSubject, filterToSubjects, hasExactSubjects, subjectsOverlap } from "../subject.ts";

const METADATA_KEY = "ollie.purges";

/** Maximum number of ranges. Each adds about 100 bytes to each answer with the state of the stream. */
const MAX_RANGES = 256;

/** The purges by filter that a stream had at some time. */
export interface Purges {
  /** A number that rises with each purge; 0 before the first. */
  readonly version: number;
  readonly ranges: readonly PurgedRange[];
}

/** The purged events of a filter: all up to a sequence. */
export interface PurgedRange {
  /** The prefix of the bus that has purged them. */
  readonly prefix: string;
  readonly filter: string;
  /** The filters of earlier retention rules, whose events stay. */
  readonly except: readonly string[];
  /** The sequence of the last purged event. */
  readonly until: number;
  /** When the server stored that event, in decimal nanoseconds since 1970. */
  readonly storedAt: string;
  /** The version of the purges that added this range. */
  readonly version: number;
  /** Whether a last `*` of the filter took ids with dots. A range in a stream of format 2 may lack this. */
  readonly takesIds?: true;
}

/**
 * Returns the purges of a stream, except those that its first sequence shows.
 *
 * @throws {BusError} If another program has damaged the record.
 */
export function parsePurges({ config, state }: StreamInfo): Purges {
  const ranges = tryOrUndefined<PurgedRange[]>(() => JSON.parse(config.metadata?.[METADATA_KEY] || "[]"));
  if (!Array.isArray(ranges) || !ranges.every((range) => Array.isArray(range?.except))) {
    throw new BusError(
      "failed",
      `cannot use the stream ${JSON.stringify(config.name)}: its metadata ${METADATA_KEY} is damaged; ` +
        'remove that with "nats stream edit"',
    );
  }
  return {
    version: Math.max(0, ...ranges.map(({ version }) => version)),
    ranges: ranges.filter(({ until }) => until >= state.first_seq).map(migrateRange),
  };
}

/** Spares the events that a purge has left, since its last `*` stopped at a dot. The range would hide them. */
function migrateRange(range: PurgedRange): PurgedRange {
  if (range.takesIds || !range.filter.endsWith(".*")) return range;
  return { ...range, except: [...range.except, `${range.filter}.>`], takesIds: true };
}

/** Whether a range may have had events of a subject, which may have wildcards. */
export function mayIncludeSubject({ prefix, filter, except }: PurgedRange, subject: string): boolean {
  const isSpared = (spared: string) =>
    hasExactSubjects(prefix, spared) && filterToSubjects(prefix, spared).some((wide) => coversSubject(wide, subject));
  return filterToSubjects(prefix, filter).some((purged) => subjectsOverlap(purged, subject)) && !except.some(isSpared);
}

/** Returns a function that finds whether a range is for a topic of the bus with a prefix. */
export function compileRange({ prefix, filter, except }: PurgedRange, busPrefix: string): (topic: string) => boolean {
  const [matches, isSpared] = [[filter], except].map(compileFilters);
  return (topic) => {
    const name = `${busPrefix}.${topic}`;
    const purgedTopic = name.slice(prefix.length + 1);
    return name.startsWith(`${prefix}.`) && matches(purgedTopic) && !isSpared(purgedTopic);
  };
}

/**
 * Returns the metadata of a stream with one more purge.
 *
 * @throws {BusError} If the record is full.
 */
export function addPurge(info: StreamInfo, added: readonly Omit<PurgedRange, "version">[]): Record<string, string> {
  const earlier = parsePurges(info);
  // The time keeps versions rising if the stream is restored from a backup.
  const version = Math.max(earlier.version + 1, Date.now());
  const isCovered = (range: PurgedRange) =>
    added.some(({ prefix, filter, except, until }) =>
      until >= range.until && prefix === range.prefix && filterCovers(filter, range.filter) &&
      except.every((spared) => range.except.includes(spared))
    );
  const ranges = [
    ...earlier.ranges.filter((range) => !isCovered(range)),
    ...added.map((range) => ({ ...range, version, takesIds: true })),
  ];
  if (ranges.length > MAX_RANGES) {
    throw new BusError(
      "unsupported",
      `cannot prune the stream ${JSON.stringify(info.config.name)}: it can record only ${MAX_RANGES} pruned ` +
        "filters for gap errors; prune with a filter that covers the filters of earlier prunes, or without a filter",
    );
  }
  return { ...info.config.metadata, [METADATA_KEY]: JSON.stringify(ranges) };
}
