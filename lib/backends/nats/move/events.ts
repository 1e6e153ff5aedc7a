/**
 * Decides how each event of the old bus becomes a message, and reports the parts that NATS cannot hold.
 *
 * @module
 */
import type { EventHeaders, EventParts } from "../../../core/event/event.ts";
import { addTtlHeader, hasPassed, RETAIN_HEADER } from "../../../core/event/headers.ts";
import { checkTopic, sanitizeTopic } from "../../../core/event/topic.ts";
import { measureUtf8 } from "../../../platform/encoding/bytes.ts";
import { errorMessage } from "../../../platform/runtime/errors.ts";
import { DATABASE_ID_FORMAT } from "../../store/database_id.ts";
import { formatMetadata, type Row } from "../../store/event_table.ts";
import type { MoveSource, SourceRow } from "../../store/move/source.ts";
import { isTime, RESERVED_NAME_PATTERN } from "../headers.ts";
import { MISSING_FEATURES } from "../missing_features.ts";
import { formatCount, type MessageLimits } from "./limits.ts";

/** Upper bound of the headers that Ollie adds to a moved event or to its retained copy, in bytes. */
const OWN_HEADER_BYTES = 180;

/** An event as the stream takes it. */
export type MovedEvent = Pick<EventParts, "time" | "topic" | "payload" | "headers" | "via">;

/** A row of the old log, and its message. */
export interface PlannedRow {
  readonly row: Row;
  /**
   * The event. For one that stays behind, it is an empty and expired one, so that the earlier value of its topic stays
   * replaced. A tombstone has none.
   */
  readonly event: MovedEvent | undefined;
  /** Whether a subscriber before the row misses an event. */
  readonly isGap: boolean;
}

/** Converts a row, and reports its losses. */
export function planRow(source: MoveSource, { row, event }: SourceRow, limits: MessageLimits): PlannedRow {
  if (row.removed > 0) return { row, event: undefined, isGap: true };
  // No subscriber can miss an expired event.
  const isGap = !hasPassed(row.expires);
  const reportLoss = (description: string) => isGap && source.reportLoss(description);
  const topic = sanitizeTopic(row.topic ?? "");
  try {
    checkTopic(topic);
  } catch (error) {
    reportLoss(`the event ${row.id}: ${errorMessage(error)}`);
    return { row, event: undefined, isGap };
  }
  if (topic !== row.topic) reportLoss(`the spelling of the topic ${JSON.stringify(row.topic)}: it becomes ${topic}`);
  if (event !== undefined) {
    const { time, payload, via } = event;
    const moved = { time, topic, payload, via, headers: dropReservedHeaders(event.headers, reportLoss) };
    const excess = describeExcess(measureMessage(moved), limits);
    if (excess === undefined) {
      if (!isTime(time)) reportLoss(`the time of the event ${row.id}: it is not a time since 1970`);
      return { row, event: moved, isGap: false };
    }
    reportLoss(`the event ${row.id}: ${excess}`);
  }
  const headers = addTtlHeader(row.isRetained ? { [RETAIN_HEADER]: "true" } : undefined, 0);
  const time = DATABASE_ID_FORMAT.parseTime(row.id);
  return { row, event: { time, topic, payload: new Uint8Array(), headers }, isGap };
}

/** Returns the headers that a message can have, and reports the others. */
export function dropReservedHeaders(
  headers: EventHeaders | undefined,
  reportLoss: (description: string) => void,
): EventHeaders | undefined {
  if (headers === undefined) return undefined;
  const kept = Object.entries(headers).filter(([name]) => {
    if (!RESERVED_NAME_PATTERN.test(name)) return true;
    reportLoss(`each header ${name}: ${MISSING_FEATURES.reservedHeaders.reason}`);
  });
  return kept.length === 0 ? undefined : Object.fromEntries(kept);
}

/** Returns an upper bound of the bytes of an event's message. Its headers are shorter there than in JSON. */
export function measureMessage(event: Omit<MovedEvent, "time">): number {
  return event.payload.length + measureUtf8(formatMetadata(event) ?? "") + OWN_HEADER_BYTES;
}

/** Returns why a message is too long; `undefined` if it fits. */
export function describeExcess(bytes: number, { maxBytes }: MessageLimits): string | undefined {
  if (bytes <= maxBytes) return undefined;
  return `it has ${formatCount(bytes)} bytes with its headers, and NATS takes ${formatCount(maxBytes)}`;
}
