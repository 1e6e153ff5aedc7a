/**
 * Copies the delayed and the recurring events. Each keeps its id, by which its key replaces or cancels it. The move
 * itself publishes those that have fallen due, as the scheduler of the old bus would have.
 *
 * @module
 */
import { loadCronSchedule } from "../../../core/bus/publish/cron_schedule.ts";
import { deductLateness } from "../../../core/bus/publish/options.ts";
import type { Recurrence } from "../../../core/bus/publish/recurrence.ts";
import { readPriority } from "../../../core/event/headers.ts";
import { measureUtf8 } from "../../../platform/encoding/bytes.ts";
import { toErrorCode } from "../../../platform/errors/bus_error.ts";
import { errorMessage } from "../../../platform/runtime/errors.ts";
import { parseEpochMs } from "../../../platform/time/clock.ts";
import type { CronSchedule } from "../../../platform/time/cron.ts";
import { isZoneAbbreviation } from "../../../platform/time/zone.ts";
import { parseMetadata } from "../../store/event_table.ts";
import { SCHEDULE_KEY } from "../../store/ledger.ts";
import type { MoveSource } from "../../store/move/source.ts";
import { findLastOccurrence } from "../../store/schedules.ts";
import { MIN_MINOR_VERSION, type NatsDelayedEvents } from "../delayed_events.ts";
import { MISSING_FEATURES } from "../missing_features.ts";
import type { NatsRetainedEvents, NewEvent } from "../retained_events.ts";
import type { Stream } from "../stream/stream.ts";
import { topicToSubject } from "../subject.ts";
import { describeExcess, dropReservedHeaders, measureMessage } from "./events.ts";
import type { MessageLimits } from "./limits.ts";

/** Upper bound of the headers of a schedule and of its due event, in bytes, apart from the topic and the key. */
const SCHEDULE_HEADER_BYTES = 1024;

/** Number of schedules that are in memory at once, and the bytes after which no further one is read. */
const BATCH = { schedules: 1000, bytes: 4 * 1024 * 1024 } as const;

type ScheduleRow = [
  id: string,
  due: string,
  topic: string,
  key: string | null,
  metadata: string | null,
  payload: Uint8Array,
  ...[cron: string, timeZone: string] | [cron: null, timeZone: null],
];

const SELECT_SCHEDULES =
  `SELECT id, due, topic, ${SCHEDULE_KEY}, metadata, payload, cron, zone FROM schedules ORDER BY due, id`;

/** A schedule that can move. */
interface PlannedSchedule {
  readonly event: NewEvent & { readonly id: string };
  /** When the event is due next. */
  readonly due: string;
  readonly recurrence?: Recurrence & { readonly times: CronSchedule };
}

/** The parts of the new bus that receive the schedules. */
export interface ScheduleDestination {
  readonly stream: Stream;
  readonly retained: NatsRetainedEvents;
  readonly delayed: NatsDelayedEvents;
}

/** Reads the schedules in the order in which they are due, and reports those that cannot move. */
export async function* planSchedules(source: MoveSource, limits: MessageLimits): AsyncGenerator<PlannedSchedule[]> {
  let batch: PlannedSchedule[] = [];
  let bytes = 0;
  for (const row of source.store.sql.iterateArrays<ScheduleRow>(SELECT_SCHEDULES)) {
    const planned = await planSchedule(source, row, limits);
    if (typeof planned === "string") source.reportLoss(describeLoss(row[3] ?? row[0], row[2], planned));
    else if (batch.push(planned) === BATCH.schedules || (bytes += planned.event.payload.length) > BATCH.bytes) {
      yield batch;
      [batch, bytes] = [[], 0];
    }
  }
  yield batch;
}

/** Returns a schedule as it moves, or why it cannot. */
async function planSchedule(
  source: MoveSource,
  [id, due, topic, key, metadata, payload, cron, timeZone]: ScheduleRow,
  limits: MessageLimits,
): Promise<PlannedSchedule | string> {
  if (limits.minorVersion < MIN_MINOR_VERSION) return `it needs NATS 2.${MIN_MINOR_VERSION}, not ${limits.version}`;
  const { via, headers: allHeaders } = parseMetadata(metadata);
  const headers = dropReservedHeaders(allHeaders, (description) => source.reportLoss(description));
  const headerBytes = SCHEDULE_HEADER_BYTES + 2 * measureUtf8(topic) + 3 * measureUtf8(key ?? "");
  const bytes = measureMessage({ topic, payload, headers, via }) + headerBytes;
  const excess = describeExcess(bytes, { ...limits, maxBytes: limits.maxScheduleBytes });
  if (excess !== undefined) return excess;
  if (readPriority(headers) !== 0) {
    source.reportLoss(`the priorities of schedules: ${MISSING_FEATURES.priority.reason}`);
  }
  const event = { id, topic, payload, options: { headers, via, key: key ?? undefined } };
  if (cron === null) return { event, due };
  const times = await loadCronSchedule(topic, { cron, timeZone }).catch(errorMessage);
  if (typeof times === "string") return times;
  if (times.toPlainExpression() === undefined) return MISSING_FEATURES.cronDays.reason;
  // NATS knows only the names of the tz database, and a stored schedule may have an abbreviation.
  const zoneName = isZoneAbbreviation(timeZone) ? times.zone.name : timeZone;
  return { event, due, recurrence: { cron, timeZone: zoneName, times } };
}

/**
 * Copies the schedules.
 *
 * @throws {BusError} If a request fails.
 */
export async function copySchedules(
  source: MoveSource,
  limits: MessageLimits,
  { stream, retained, delayed }: ScheduleDestination,
): Promise<void> {
  const publishLate = ({ topic, payload, options }: NewEvent, dueAt: number) => {
    const headers = deductLateness(options.headers, Date.now() - dueAt);
    return retained.publish(topicToSubject(stream.prefix, topic), payload, { via: options.via, headers });
  };
  const copySchedule = async ({ event, due, recurrence }: PlannedSchedule) => {
    const dueAt = parseEpochMs(due);
    if (recurrence === undefined) {
      return await (dueAt <= Date.now() ? publishLate(event, dueAt) : delayed.add(event, due));
    }
    const { cron, timeZone, times } = recurrence;
    try {
      await delayed.add(event, { cron, timeZone });
    } catch (error) {
      // Only the server knows its time zones.
      if (toErrorCode(error) !== "failed") throw error;
      return source.reportLoss(describeLoss(event.options.key ?? event.id, event.topic, errorMessage(error)));
    }
    if (dueAt <= Date.now()) await publishLate(event, findLastOccurrence(times, dueAt, Date.now()));
  };
  for await (const batch of planSchedules(source, limits)) await Promise.all(batch.map(copySchedule));
}

function describeLoss(name: string, topic: string, reason: string): string {
  return `the schedule ${name} of ${topic}: ${reason}`;
}
