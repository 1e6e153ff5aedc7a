/**
 * The delayed and the recurring events of a bus on NATS. Each is a message schedule, which the server runs.
 *
 * A schedule is a message, and publishes only into its own stream. In the stream of the bus, limits and purges would
 * remove it, and its sequence would look like a gap. So the schedules have a separate stream, which is a source of the
 * bus's. That stream is a work queue: it keeps a due event until the bus has stored it.
 *
 * | subject, after the prefix     | message                                                  |
 * | ----------------------------- | -------------------------------------------------------- |
 * | `schedule.event.ID.SUBJECT`   | the schedule of an event                                 |
 * | `schedule.copy.ID.SUBJECT`    | the schedule of its copy, if the event is a retained one |
 * | `due.event.…`, `due.copy.…`   | their output, on its way to the other streams            |
 *
 * The TTL of a recurring event counts from when the server publishes it, even if that is late.
 *
 * @see https://github.com/nats-io/nats-architecture-and-design/blob/main/adr/ADR-51.md
 * @module
 */
import type { Published } from "../../core/bus/bus.ts";
import {
  compareDueTimes,
  type DelayedEvent,
  type DelayedEvents,
  type DelayedQuery,
  parseDueTime,
} from "../../core/bus/delayed.ts";
import { loadCronSchedule } from "../../core/bus/publish/cron_schedule.ts";
import {
  createRecurrenceError,
  deriveScheduleId,
  hashScheduleKey,
  isKeyedScheduleId,
  type Recurrence,
  unscopeKey,
} from "../../core/bus/publish/recurrence.ts";
import type { EventParts } from "../../core/event/event.ts";
import { isRetained, PUBLISHED_BY } from "../../core/event/headers.ts";
import { SingleFlight } from "../../platform/async/single_flight.ts";
import {
  createEventRefusal,
  createPublicError,
  locateText,
  RefusedEventError,
  toErrorCode,
  toUnacknowledgedError,
} from "../../platform/errors/bus_error.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { formatEpochMs, parseEpochMs, realTime } from "../../platform/time/clock.ts";
import { parseServerTime } from "./event_id.ts";
import {
  DUE_HEADER,
  encodeHeaders,
  findHeaderValue,
  type HeaderLine,
  parseStoredHeaders,
  readHeaders,
} from "./headers.ts";
import { type MsgRequest, RetentionPolicy, type StoredMsg, type StreamConfig } from "./library.ts";
import type { NatsPublishOptions } from "./publisher.ts";
import type { NatsRetainedEvents, NewEvent } from "./retained_events.ts";
import { listSubjects, type Schedule, ScheduleIndex } from "./schedule_index.ts";
import { updateConfig } from "./stream/config.ts";
import { FETCHABLE_SHARE, type Query } from "./stream/remote.ts";
import { SideStream } from "./stream/side_stream.ts";
import type { Stream } from "./stream/stream.ts";
import { subjectToTopic, topicToSubject } from "./subject.ts";
import "../../platform/time/register_croner.ts";

/** The first release 2.x with cron expressions, and with a work queue as a reliable source. */
export const MIN_MINOR_VERSION = 14;

const SCHEDULE_HEADER = "Nats-Schedule";
const TARGET_HEADER = "Nats-Schedule-Target";
const TIME_ZONE_HEADER = "Nats-Schedule-Time-Zone";
/** The header with the cron expression as its publisher wrote it. */
const CRON_HEADER = "Ollie-Cron";
/** The header with the key of the schedule, percent-encoded. The id has only its hash. */
const KEY_HEADER = "Ollie-Key";

/** The latest due time. The server counts nanoseconds in 64 bits, so a much later time would overflow into the past. */
const MAX_DUE_TIME = "2262-01-01T00:00:00.000000000Z";

/**
 * Time before an event is due from which it cannot be cancelled, in milliseconds. The server confirms the removal of a
 * schedule even while it publishes the event.
 */
const CANCEL_MARGIN_MS = 250;

/** Time after its due time in which a search expects an event of a running server, in milliseconds. */
const FIRING_MS = 5000;

/** Upper bound of the headers that the server adds to a due event, in bytes, apart from the subjects in them. */
const SERVER_HEADER_BYTES = 300;

/** Whether a schedule publishes the event itself, or the copy of a retained event. */
type ScheduleKind = "event" | "copy";

/** The delayed events of one bus. */
export class NatsDelayedEvents implements DelayedEvents {
  readonly #busStream: Stream;
  readonly #sideStream: SideStream;
  readonly #retained: NatsRetainedEvents;
  readonly #index: ScheduleIndex;
  /** The last running change for each topic and key. The next one waits for it, so that the last one wins. */
  readonly #lastChanges = new Map<string, Promise<unknown>>();
  /** The running checks of the sources. Events that are added at the same time share one, and stay in order. */
  readonly #pendingSourceChecks = new Map<ScheduleKind, Promise<StreamConfig>>();
  readonly #searches = new SingleFlight();

  constructor(busStream: Stream, retained: NatsRetainedEvents) {
    this.#busStream = busStream;
    this.#sideStream = new SideStream(busStream, "later", {
      retention: RetentionPolicy.Workqueue,
      allow_msg_schedules: true,
    });
    this.#retained = retained;
    this.#index = new ScheduleIndex(this.#formatSubjectFilter("event", "*"), (message) => this.#parseSchedule(message));
  }

  /** Whether the server is new enough to schedule events. */
  get isSupported(): boolean {
    return this.#busStream.hasMinorVersion(MIN_MINOR_VERSION);
  }

  /**
   * Adds a delayed or recurring event, which replaces any with the same id.
   *
   * @param dueOrRecurrence a time in the form of `formatTime`, or a recurrence
   * @throws {RefusedEventError} If the server is too old, or cannot express the recurrence.
   * @throws {BusError} If the server refuses the event, or does not answer.
   */
  async add(event: NewEvent, dueOrRecurrence: string | Recurrence): Promise<Published> {
    const when = typeof dueOrRecurrence === "string" ? "later" : "repeatedly";
    const action = `publish ${JSON.stringify(event.topic)} ${when}`;
    if (!this.isSupported) {
      const { address, info } = this.#busStream.connection;
      throw new RefusedEventError(
        locateText(
          address,
          (bus) => `cannot ${action}: ${bus} runs NATS ${info?.version}; use NATS 2.${MIN_MINOR_VERSION} or later`,
        ),
        { code: "unsupported" },
      );
    }
    return await this.#change(action, event, () => {
      return typeof dueOrRecurrence === "string"
        ? this.#addDelayed(event, dueOrRecurrence)
        : this.#addRecurring(event, dueOrRecurrence);
    });
  }

  /**
   * Publishes an event that was due at once, unless the server has published it from its schedule. Then removes the
   * earlier schedule with its topic and key.
   */
  supersede(
    event: NewEvent,
    publish: (onRepeat: NatsPublishOptions["onRepeat"]) => Promise<Published>,
  ): Promise<Published> {
    let firstAttempt: StoredMsg | null | undefined;
    const id = deriveScheduleId(event.topic, event.payload, event.options);
    const { due = "" } = event.options;
    const publishNew = () => publish((first) => firstAttempt = first);
    // An event that needs no search keeps its place among the others.
    const isRecent = Date.now() - parseEpochMs(due) < this.#busStream.duplicateWindowMs;
    const publishing = isRecent ? undefined : publishNew();
    const cancelEarlier = async () => {
      // The first attempt may have ended before this step, but a retry must spare what was scheduled since.
      if (firstAttempt === undefined || await this.#isScheduledBefore(id, firstAttempt)) await this.cancel(id);
    };
    // The change awaits it only after the earlier ones.
    publishing?.catch(() => {});
    return this.#change(`publish ${JSON.stringify(event.topic)}`, event, async () => {
      const repeat = isRecent ? await this.#findRepeat(event, due) : undefined;
      if (repeat !== undefined) return repeat;
      const published = await (publishing ?? publishNew());
      await cancelEarlier().catch((error) => {
        throw toUnacknowledgedError(error);
      });
      return published;
    });
  }

  /** Returns the topics of the events that the server has found due, and has yet to copy into the stream of the bus. */
  async listOverdueTopics(): Promise<readonly string[]> {
    const side = this.isSupported ? await this.#sideStream.open(false) : undefined;
    if (side === undefined) return [];
    const prefix = `${side.stream.prefix}.due.event.${this.#busStream.prefix}`;
    const { manager, name } = side.stream;
    const { state } = await side.stream.request(() => manager.streams.info(name, { subjects_filter: `${prefix}.>` }));
    return Object.entries(state.subjects ?? {})
      .flatMap(([subject, count]) => Array<string>(count).fill(subjectToTopic(prefix, subject)));
  }

  /** Returns the result of an event whose schedule the server has published, or is about to. */
  async #findRepeat(event: NewEvent, due: string): Promise<Published | undefined> {
    const id = deriveScheduleId(event.topic, event.payload, event.options);
    return await this.#hasFired(id, event, due) ? { id, time: due, duplicate: true } : undefined;
  }

  /** Whether the server has published a schedule with this due time, or is about to. This follows the event's way. */
  async #hasFired(id: string, { topic, options: { key = "" } }: NewEvent, due: string): Promise<boolean> {
    const side = await this.#findStream(id);
    if (side === undefined) return false;
    const schedule = await this.#fetchSchedule(side, id);
    if (schedule !== null && findHeaderValue(parseStoredHeaders(schedule), DUE_HEADER) === due) return true;
    const subject = topicToSubject(this.#busStream.prefix, topic);
    for (const [stream, name] of [[side, `${side.prefix}.due.event.${subject}`], [this.#busStream, subject]] as const) {
      // Thousands of reminders may have one due time.
      const keys = await this.#searches.runShared(`${name} ${due}`, () => listFiredKeys(stream, name, due));
      if (keys.has(encodeKeyHeader(key))) return true;
    }
    return false;
  }

  /** Whether a schedule is known to have been stored before a message of the bus. */
  async #isScheduledBefore(id: string, message: StoredMsg | null): Promise<boolean> {
    const stream = await this.#findStream(id);
    const schedule = stream && await this.#fetchSchedule(stream, id);
    return !!schedule && !!message && parseServerTime(schedule.timestamp) < parseServerTime(message.timestamp);
  }

  /** Runs a change after the earlier ones of the same topic and key. */
  async #change(action: string, { topic, options }: NewEvent, change: () => Promise<Published>): Promise<Published> {
    const name = `${topic} ${options.key ?? crypto.randomUUID()}`;
    const previous = this.#lastChanges.get(name);
    const changing = this.#busStream.requestOnce(action, () => previous?.then(change, change) ?? change());
    this.#lastChanges.set(name, changing);
    return await changing.finally(() => {
      if (this.#lastChanges.get(name) === changing) this.#lastChanges.delete(name);
    });
  }

  async #addDelayed(event: NewEvent, due: string): Promise<Published> {
    // The server may publish the first schedule before this repeat arrives.
    const isClose = event.options.key !== undefined && parseEpochMs(due) - Date.now() < CANCEL_MARGIN_MS;
    const repeat = isClose ? await this.#findRepeat(event, due) : undefined;
    if (repeat !== undefined) return repeat;
    const schedule = `@at ${due < MAX_DUE_TIME ? due : MAX_DUE_TIME}`;
    const id = await this.#store(event, [[SCHEDULE_HEADER, schedule], [DUE_HEADER, due]]);
    return { id, time: parseDueTime(id) ?? due };
  }

  async #addRecurring(event: NewEvent, recurrence: Recurrence): Promise<Published> {
    const { topic, options } = event;
    const { cron, timeZone } = recurrence;
    const schedule = await loadCronSchedule(topic, recurrence);
    const pattern = schedule.toPlainExpression();
    if (pattern === undefined) {
      throw createRecurrenceError(
        topic,
        `NATS cannot express the days of ${JSON.stringify(cron)}; leave out L, W and #, and write * for DAY or WEEKDAY`,
        "unsupported",
      );
    }
    const store = (zoneName: string) => {
      const lines: HeaderLine[] = [[SCHEDULE_HEADER, pattern], [TIME_ZONE_HEADER, zoneName], [CRON_HEADER, cron]];
      return this.#store({ ...event, options: { ...options, ...recurrence } }, lines);
    };
    // The server looks a zone up as a file, so it refuses `utc`. The runtime's own name comes second, since that may be
    // an old one, such as Asia/Calcutta, which not every system has.
    const id = await store(timeZone).catch((error) => {
      if (toErrorCode(error) !== "failed" || schedule.zone.name === timeZone) throw error;
      return store(schedule.zone.name);
    });
    return { id, time: formatEpochMs(schedule.next(Date.now())) };
  }

  /** Stores the schedules of an event. Returns its id, which for a retry is that of the first attempt. */
  async #store(
    { id: movedId, topic, payload, options }: NewEvent,
    timeHeaders: readonly HeaderLine[],
  ): Promise<string> {
    const { via, headers, producer, key } = options;
    const scheduleHeaders = [...timeHeaders];
    if (key !== undefined) scheduleHeaders.push([KEY_HEADER, encodeKeyHeader(key)]);
    const id = movedId ?? deriveScheduleId(topic, payload, options);
    let firstId: string | undefined;
    const onRepeat = (first: StoredMsg | null) => {
      if (first !== null) firstId = this.#parseId(first.subject);
    };
    const { prefix } = this.#sideStream;
    const subject = topicToSubject(this.#busStream.prefix, topic);
    const side = await this.#sideStream.open(true);
    const storeSchedule = (kind: ScheduleKind, target: string) => {
      const reserved: HeaderLine[] = [...scheduleHeaders, [TARGET_HEADER, `${prefix}.due.${kind}.${target}`]];
      const options = { via, headers, producer: producer && { ...producer, id: `${producer.id} ${kind}` }, onRepeat };
      return side.publisher.publish(`${prefix}.schedule.${kind}.${id}.${subject}`, payload, options, reserved);
    };

    // When the event is due, no publisher is there to receive a refusal.
    const { max_msg_size: maxBytes } = await this.#ensureSource("event", side.stream, this.#busStream);
    const headerBytes = encodeHeaders(id, { via, headers }, scheduleHeaders).length + SERVER_HEADER_BYTES +
      4 * prefix.length + 2 * new TextEncoder().encode(subject).length;
    const checkSize = (max: number, limit: string) => {
      if (payload.length + headerBytes <= max) return;
      const reason = `with its headers, it exceeds ${limit}; shorten it, or raise that limit`;
      throw createEventRefusal("refused", `cannot publish ${JSON.stringify(topic)} later: ${reason}`);
    };
    if (maxBytes > 0) checkSize(maxBytes, `the stream's max_msg_size of ${maxBytes} bytes`);
    // Neither the due event nor a read of its schedule may close the link of a leaf node.
    const fittingBytes = Math.floor(side.stream.connection.maxPayload * (side.stream.isRemote ? FETCHABLE_SHARE : 1));
    checkSize(fittingBytes, `the ${fittingBytes} bytes that the server's max_payload leaves for a schedule`);
    const copy = isRetained(headers) ? await this.#retained.locateCopy(topic) : undefined;
    if (copy !== undefined) await this.#ensureSource("copy", side.stream, copy.stream);
    await Promise.all([storeSchedule("event", subject), copy && storeSchedule("copy", copy.subject)]);
    // The event may have replaced a retained one.
    if (copy === undefined && (firstId ?? movedId) === undefined && isKeyedScheduleId(id)) {
      await this.#remove(side.stream, "copy", id);
    }
    return firstId ?? id;
  }

  #parseId(subject: string): string {
    return subject.slice(this.#sideStream.prefix.length).split(".")[3];
  }

  /** Configures a stream to source the due messages of a kind, and returns its configuration. */
  #ensureSource(kind: ScheduleKind, source: Stream, target: Stream): Promise<StreamConfig> {
    return this.#pendingSourceChecks.getOrInsertComputed(
      kind,
      () =>
        addSource(target, source.name, `${source.prefix}.due.${kind}.>`).finally(() =>
          this.#pendingSourceChecks.delete(kind)
        ),
    );
  }

  list(query: DelayedQuery = {}): Promise<readonly DelayedEvent[]> {
    return this.#busStream.requestOnce("list the delayed events", async () => {
      const stream = (await this.#sideStream.open(false))?.stream;
      if (stream === undefined) return [];
      const listing = (query.author ?? query.topic) === undefined
        ? this.#index.listAll(stream)
        : this.#index.listMatching(stream, query, this.#formatSubjectFilter("event", "*", query.topic));
      const schedules = (await listing).toSorted((a, b) => a.sequence - b.sequence);
      return (await Promise.all(schedules.map(toDelayedEvent))).sort(compareDueTimes);
    });
  }

  findKey(key: string): Promise<readonly string[]> {
    return this.#busStream.requestOnce("list the delayed events", async () => {
      const stream = (await this.#sideStream.open(false))?.stream;
      // The subjects come in one message, which must not close the link of a leaf node.
      if (stream === undefined || stream.isRemote) return [];
      return (await listSubjects(stream, this.#formatSubjectFilter("event", "*"))).flatMap((subject) => {
        const id = this.#parseId(subject);
        const topic = subjectToTopic(this.#formatPrefix("event", id), subject);
        return id === hashScheduleKey(topic, key) ? id : [];
      });
    });
  }

  /** Returns the schedule in a message; `undefined` if it is not that of an event of this bus. */
  #parseSchedule(message: StoredMsg): Schedule | undefined {
    const id = this.#parseId(message.subject);
    const prefix = this.#formatPrefix("event", id);
    if (!message.subject.startsWith(`${prefix}.`)) return undefined;
    const lines = parseStoredHeaders(message);
    const author = readHeaders(lines).headers?.[PUBLISHED_BY];
    const topic = subjectToTopic(prefix, message.subject);
    const key = tryOrUndefined(() => decodeURIComponent(findHeaderValue(lines, KEY_HEADER) ?? ""));
    const event = {
      id,
      topic,
      size: message.data.length,
      sequence: message.seq,
      ...author !== undefined && { author },
      ...key && { key: unscopeKey(author, key) },
    };
    const time = parseDueTime(id) ?? findHeaderValue(lines, DUE_HEADER);
    if (time !== undefined) return { ...event, time };
    const cron = findHeaderValue(lines, CRON_HEADER);
    const timeZone = findHeaderValue(lines, TIME_ZONE_HEADER);
    return cron === undefined || timeZone === undefined ? undefined : { ...event, cron, timeZone };
  }

  read(id: string): Promise<EventParts | undefined> {
    return this.#busStream.requestOnce(`read ${id}`, async () => {
      const stream = await this.#findStream(id);
      if (stream === undefined) return undefined;
      const message = await this.#fetchSchedule(stream, id);
      if (message === null) return undefined;
      const schedule = this.#parseSchedule(message);
      if (schedule === undefined) return undefined;
      const { time, topic } = await toDelayedEvent(schedule);
      const { headers, via } = readHeaders(parseStoredHeaders(message));
      return { id, time, topic, payload: message.data, headers, via };
    });
  }

  #fetchSchedule(stream: Stream, id: string): Promise<StoredMsg | null> {
    const query = { last_by_subj: this.#formatSubjectFilter("event", id) };
    return stream.withReadSlot(() => stream.fetchMessage(query));
  }

  /** Returns the stream of the schedules, if it may have one with this id. */
  async #findStream(id: string): Promise<Stream | undefined> {
    // Refuse any other text, since one such as `*` would match other events.
    if (parseDueTime(id) === undefined && !isKeyedScheduleId(id)) return undefined;
    return (await this.#sideStream.open(false))?.stream;
  }

  cancelKey(topic: string, key: string): Promise<boolean> {
    return this.cancel(hashScheduleKey(topic, key));
  }

  cancel(id: string): Promise<boolean> {
    return this.#busStream.requestOnce(`cancel ${id}`, async () => {
      const stream = await this.#findStream(id);
      if (stream === undefined) return false;
      const message = await this.#fetchSchedule(stream, id);
      const due = message === null ? undefined : findHeaderValue(parseStoredHeaders(message), DUE_HEADER);
      const remove = async () => await this.#remove(stream, "*", id) ?? message !== null;
      if (due === undefined) return await remove();

      const startedAt = realTime.now();
      const { ts: serverTime } = await stream.fetchInfo();
      const remainingMs = parseEpochMs(due) - Date.parse(`${serverTime}`);
      if (remainingMs < CANCEL_MARGIN_MS || !await remove()) return false;
      if (realTime.now() - startedAt < remainingMs) return true;
      throw createPublicError(
        "unknown-outcome",
        `cannot cancel ${id} for certain: it became due meanwhile; check whether the bus has it`,
      );
    });
  }

  /** Lets the stream of the bus take due events. The server reads all its events for that, so a move does it first. */
  async prepare(): Promise<void> {
    await this.#ensureSource("event", (await this.#sideStream.open(true)).stream, this.#busStream);
  }

  /** Removes all schedules of the bus, and the due events that its stream has yet to take. */
  async clear(): Promise<void> {
    const { stream } = await this.#sideStream.open(false) ?? {};
    if (stream === undefined) return;
    await this.#remove(stream, "*", "*");
    await stream.purge({ filter: `${stream.prefix}.due.event.${this.#busStream.prefix}.>` });
  }

  /** Removes schedules. Returns whether there were any; `undefined` if that is unknown. */
  #remove(stream: Stream, kind: ScheduleKind | "*", id: string): Promise<boolean | undefined> {
    return stream.purge({ filter: this.#formatSubjectFilter(kind, id) });
  }

  /** Returns the subject that matches schedules of this bus, of all topics or of one. */
  #formatSubjectFilter(kind: ScheduleKind | "*", id: string, topic?: string): string {
    const prefix = this.#formatPrefix(kind, id);
    return topic === undefined ? `${prefix}.>` : topicToSubject(prefix, topic);
  }

  /** Returns the part of a schedule's subject before its topic. Several buses may share a stream. */
  #formatPrefix(kind: ScheduleKind | "*", id: string): string {
    return `${this.#sideStream.prefix}.schedule.${kind}.${id}.${this.#busStream.prefix}`;
  }

  /** Closes the stream. */
  close(): void {
    this.#sideStream.close();
  }
}

function encodeKeyHeader(key: string): string {
  return encodeURIComponent(key.toWellFormed());
}

/** Returns the encoded keys of the schedules that the server has published on a subject at a due time. */
async function listFiredKeys(stream: Stream, subject: string, due: string): Promise<Set<string | undefined>> {
  const keys = new Set<string | undefined>();
  const endMs = parseEpochMs(due) + FIRING_MS;
  for (let start: Query = { start_time: due };;) {
    // The library lacks the type of a request that begins at a time.
    const query = { ...start, next_by_subj: subject } as MsgRequest;
    const message = await stream.withReadSlot(() => stream.fetchMessage(query));
    if (message === null || Date.parse(message.timestamp) > endMs) return keys;
    const lines = parseStoredHeaders(message);
    if (findHeaderValue(lines, DUE_HEADER) === due) keys.add(findHeaderValue(lines, KEY_HEADER));
    start = { seq: message.seq + 1 };
  }
}

/** Returns the event of a schedule, with the time when it is due next. */
async function toDelayedEvent({ sequence: _, ...schedule }: Schedule): Promise<DelayedEvent> {
  if ("time" in schedule) return schedule;
  const times = await loadCronSchedule(schedule.topic, schedule);
  return { ...schedule, time: formatEpochMs(times.next(Date.now())) };
}

/**
 * Adds a source to a stream that lacks it. Returns the configuration of the stream.
 *
 * @param filter the subjects to take; the part that `>` matches is the new subject
 */
async function addSource(stream: Stream, source: string, filter: string): Promise<StreamConfig> {
  const hasSource = ({ sources = [] }: StreamConfig) => sources.some(({ name }) => name === source);
  const { config } = await stream.fetchInfo();
  if (hasSource(config)) return config;
  await stream.checkSettings("schedule");
  const added = { name: source, subject_transforms: [{ src: filter, dest: ">" }] };
  // WORKAROUND(NATS 2.15.4): The server searches the stream for messages of a new source, and takes no event meanwhile.
  // It does so in one pass only if the same update allows TTLs. Otherwise it walks a block's subjects for each event.
  return await updateConfig(
    stream,
    ({ config }) => hasSource(config) ? {} : { sources: [...config.sources ?? [], added], allow_msg_ttl: true },
  );
}
