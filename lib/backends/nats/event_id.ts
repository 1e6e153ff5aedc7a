/**
 * The ids of events in a stream: `SEQUENCE-STREAM`. The second part identifies the stream by its time of creation. If a
 * stream is removed and created again, its sequence numbers begin again, and ids of the old one must not match.
 *
 * A position is such an id, with the sequence 0 before the first event. `@` and the time when the server stored the
 * event follow, if that is known. The time shows whether the server has lost the event and given its number to another
 * one. `~` and a sequence may follow. No event up to that sequence matches the subscriber's filters, so their
 * removal is not a gap. While the position is within a purged range, it ends with `_` and the version of the purges
 * that are no gap either.
 *
 * @module
 */
import type { Position } from "../../core/bus/position/position.ts";
import { createPublicError } from "../../platform/errors/bus_error.ts";
import { formatTime } from "../../platform/time/clock.ts";
import type { Purges } from "./stream/purges.ts";

const EVENT_ID_PATTERN = /^(\d{1,16})-([0-9a-z]{1,16})$/;
const POSITION_PATTERN = /^(\d+-[0-9a-z]+)(?:@(\d{1,19})(?:~(\d{1,16}))?)?(?:_(\d{1,16}))?$/;

/** The parts of an event's id. */
export interface EventIdParts {
  /** The number of the event in its stream. */
  readonly sequence: number;
  /** The id of the stream, from {@linkcode toStreamId}. */
  readonly streamId: string;
}

/** A point in a stream: after an event, and after further ones that do not match the subscriber's filters. */
export interface Offset extends EventIdParts {
  /** When the server stored the event, in decimal nanoseconds since 1970; `undefined` if that is not known. */
  readonly storedAt: string | undefined;
  /** The last scanned sequence. No event between `sequence` and this one matches the filters. */
  readonly passed: number;
  /** The purges that are no gap from here on: they preceded the subscription, or their gap was reported. */
  readonly purges?: Purges;
  /** The subscriber's position on the old bus of a move, for as long as `move/moved_replay.ts` needs it. */
  readonly movedPosition?: Position;
}

/** Formats the id of an event. */
export function formatEventId({ sequence, streamId }: EventIdParts): string {
  return `${sequence}-${streamId}`;
}

/** Whether a text has the form of an event's id. */
export function isEventId(text: string): boolean {
  return EVENT_ID_PATTERN.test(text);
}

/**
 * Parses the id of an event.
 *
 * @throws {BusError} If the text is not the id of an event in a stream.
 */
export function parseEventId(id: string): EventIdParts {
  const [, digits, streamId] = EVENT_ID_PATTERN.exec(id) ?? [];
  if (digits === undefined) {
    throw createPublicError(
      "invalid",
      `${JSON.stringify(id)} is not the id of an event in a stream: such an id looks like 42-dfxqz1h3k0w0`,
    );
  }
  return { sequence: Number(digits), streamId };
}

/**
 * Returns the id of a stream.
 *
 * @param created the stream's creation time, as the server writes it
 */
export function toStreamId(created: string): string {
  return parseServerTime(created).toString(36);
}

/** Returns the offset after the event with a sequence. */
export function createOffset(streamId: string, sequence: number, storedAt?: string): Offset {
  return { sequence, streamId, storedAt, passed: sequence };
}

/** Formats a position. */
export function formatPosition({ sequence, streamId, storedAt, passed, purges, movedPosition }: Offset): Position {
  if (movedPosition !== undefined) return movedPosition;
  const version = purges?.ranges.some(({ until }) => until > passed) ? `_${purges.version}` : "";
  if (storedAt === undefined) return `${passed}-${streamId}${version}`;
  return `${sequence}-${streamId}@${storedAt}${passed === sequence ? "" : `~${passed}`}${version}`;
}

/**
 * Parses a position, or the id of an event.
 *
 * @throws {BusError} If the text is neither.
 */
export function parsePosition(position: Position): Offset {
  const [, id = position, storedAt, passed, version] = POSITION_PATTERN.exec(position) ?? [];
  const parts = parseEventId(id);
  const offset = { ...parts, storedAt, passed: Number(passed ?? parts.sequence) };
  return version === undefined ? offset : { ...offset, purges: { version: Number(version), ranges: [] } };
}

/**
 * Converts a server's time to the format of events. NATS writes up to nine digits after the point, in any time zone.
 *
 * @param text a time such as `2026-05-08T12:34:56.1234Z`
 * @returns a time such as `2026-05-08T12:34:56.123400000Z`
 */
export function normalizeServerTime(text: string): string {
  return formatTime(parseServerTime(text));
}

/**
 * Parses a server's time.
 *
 * @returns nanoseconds since 1970-01-01T00:00:00Z; 0 for an earlier time, which a server writes for "never"
 */
export function parseServerTime(text: string): bigint {
  const [, second, fraction = "", zone] = /^([^.]+?)(?:\.(\d+))?(Z|[+-]\d\d:\d\d)$/.exec(text) ?? [];
  const milliseconds = Math.max(0, Date.parse(`${second}${zone}`) || 0);
  return BigInt(milliseconds) * 1_000_000n + BigInt(fraction.padEnd(9, "0").slice(0, 9) || 0);
}
