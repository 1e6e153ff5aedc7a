/**
 * The record of a stream's purges by subject. Such a purge leaves older events of other subjects, so the first sequence
 * of the stream does not show it. The record is in the stream's metadata, which readers get with its state.
 *
 * An event counts as removed once it is recorded, although it is purged a moment later. Otherwise, a subscriber that
 * begins in between would take the purge for an old one, and lose events without a gap.
 *
 * @module
 */
import { BusError } from "../../../platform/errors/bus_error.ts";
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";
import type { StreamInfo } from "../library.ts";
import { coversSubject } from "../subject.ts";

const METADATA_KEY = "ollie.purges";

/** Maximum number of ranges. Each adds about 100 bytes to each answer with the state of the stream. */
const MAX_RANGES = 256;

/** The purges by subject that a stream had at some time. */
export interface Purges {
  /** A number that rises with each purge; 0 before the first. */
  readonly version: number;
  readonly ranges: readonly PurgedRange[];
}

/** The purged events of a subject, which may have wildcards: all up to a sequence. */
export interface PurgedRange {
  readonly subject: string;
  /** The sequence of the last purged event. */
  readonly until: number;
  /** When the server stored that event, in decimal nanoseconds since 1970. */
  readonly storedAt: string;
  /** The version of the purges that added this range. */
  readonly version: number;
}

/**
 * Returns the purges of a stream, except those that its first sequence shows.
 *
 * @throws {BusError} If another program has damaged the record.
 */
export function parsePurges({ config, state }: StreamInfo): Purges {
  const ranges = tryOrUndefined<PurgedRange[]>(() => JSON.parse(config.metadata?.[METADATA_KEY] || "[]"));
  if (!Array.isArray(ranges)) {
    throw new BusError(
      "failed",
      `cannot use the stream ${JSON.stringify(config.name)}: its metadata ${METADATA_KEY} is damaged; ` +
        'remove that with "nats stream edit"',
    );
  }
  return {
    version: Math.max(0, ...ranges.map(({ version }) => version)),
    ranges: ranges.filter(({ until }) => until >= state.first_seq),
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
    added.some(({ subject, until }) => until >= range.until && coversSubject(subject, range.subject));
  const ranges = [
    ...earlier.ranges.filter((range) => !isCovered(range)),
    ...added.map((range) => ({ ...range, version })),
  ];
  if (ranges.length > MAX_RANGES) {
    throw new BusError(
      "unsupported",
      `cannot prune the stream ${JSON.stringify(info.config.name)}: it can record the gaps of only ${MAX_RANGES} ` +
        "filters; prune with a filter that includes earlier ones, or with none",
    );
  }
  return { ...info.config.metadata, [METADATA_KEY]: JSON.stringify(ranges) };
}
