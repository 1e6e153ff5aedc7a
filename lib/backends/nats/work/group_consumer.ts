/**
 * The JetStream consumer that hands out the jobs of a work group. All workers of the group share it, on all machines.
 * It remembers which events have been handled, and redelivers a job when its ack-wait expires.
 *
 * @module
 */
import type { RawEvent } from "../../../core/event/event.ts";
import { compileFilter, compileFilters, filterCovers } from "../../../core/filter/filter.ts";
import { formatNewFilters, selectUncovered, widenFilters } from "../../../core/work/group_filters.ts";
import { createMissingGroupError } from "../../../core/work/rules.ts";
import type { RawWorkOptions } from "../../../core/work/work.ts";
import { SingleFlight } from "../../../platform/async/single_flight.ts";
import { sleep } from "../../../platform/async/timers.ts";
import { BusError, createPublicError } from "../../../platform/errors/bus_error.ts";
import { ignoreIf } from "../../../platform/runtime/errors.ts";
import { MAX_DELAY_MS } from "../../../platform/time/parse.ts";
import { describeNatsError, wrapNatsError } from "../error_reason.ts";
import { AckPolicy, type ConsumerInfo, DeliverPolicy, errors, JetStreamApiError } from "../library.ts";
import { isMarker } from "../message.ts";
import type { MovedLog } from "../move/moved_log.ts";
import { CHEAP } from "../repeat_request.ts";
import type { ConnectionListener } from "../server_connection.ts";
import { listConsumerNames } from "../stream/consumers.ts";
import { FORMAT_DESCRIPTION } from "../stream/format.ts";
import { explainLimit, explainRefusal, findGroupSettings } from "../stream/settings.ts";
import { CONSUMER_NOT_FOUND, isPermanentError, isStreamNotFound, type Stream } from "../stream/stream.ts";
import { findSequenceBeforeTime } from "../stream/time_search.ts";
import { coversSubject, filterToSubjects, subjectsOverlap } from "../subject.ts";
import type { JobRecords } from "./job_records.ts";

/**
 * Prefix of the names of consumers that are work groups. Other consumers of the stream may belong to other programs.
 */
const CONSUMER_PREFIX = "work-";

/**
 * Time without an acknowledgement after which JetStream redelivers a job, in milliseconds. It is longer than a
 * server takes to restart, and longer than a worker should run without a pause.
 */
const ACK_WAIT_MS = 30_000;

/** Maximum number of pull requests that wait at the server. Each worker has one or a few. */
const MAX_WAITING_PULLS = 8192;

/** Maximum time for the server's confirmation of an answer, in milliseconds. */
const REQUEST_TIMEOUT_MS = 5000;
/** Time until an answer is sent again, in milliseconds. */
const RETRY_DELAY_MS = 250;

/** Why a request fails while there is no connection. */
const DISCONNECTED_MESSAGE = "the connection has ended";

/** Describes the consumer to the user of other tools, and holds the filters: subjects cannot express all of them. */
const DESCRIPTION_PATTERN = /^Ollie's work group .*?on (\S+) for (\[.*\])$/;

/** The field of a consumer's metadata with the number of the stream's last event when the filters were changed. */
const FILTERS_CHANGED_AT = "ollie-filters-changed-at";

/**
 * The field of a consumer's metadata with the number of the last event before each filter, as JSON pairs. See
 * `group_progress.ts`.
 */
const FILTER_STARTS = "ollie-filter-starts";

/**
 * The field of a consumer's metadata with the {@linkcode DatedStart} of a group, as JSON. The stream is in the order of
 * arrival, so older events may follow the group's first one.
 */
const DATED_START = "ollie-dated-start";

/** The start of a group at a time: of the events up to the sequence `last`, only those dated from `since` on are jobs. */
interface DatedStart {
  readonly since: string;
  readonly last: number;
}

/** The options of a worker that joins a group. */
interface JoinOptions extends Pick<RawWorkOptions, "from" | "graceMs"> {
  /** The log of the bus that has moved here. */
  readonly moved?: MovedLog | undefined;
  /** Aborts the search for a time. */
  readonly signal: AbortSignal;
}

/** The records that a change of a consumer needs. Without the lock, JetStream would let the last update win. */
type ChangeRecords = Pick<JobRecords, "withLock" | "readProgress" | "writeProgress">;

/** The consumer of one work group. */
export class GroupConsumer {
  /** The stream. */
  readonly stream: Stream;
  /** Name of the group. */
  readonly group: string;
  /** Name of the consumer. */
  readonly name: string;
  /** The events of the group, when this object was made. */
  readonly filters: readonly string[];
  /** Whether a topic matches one of the filters. */
  readonly matches: (topic: string) => boolean;
  /**
   * Time without an acknowledgement after which JetStream redelivers a job, in milliseconds. An operator may have
   * changed it.
   */
  readonly ackWaitMs: number;
  /** Maximum number of jobs in one request. A server or an operator may limit it. */
  readonly maxBatch: number;
  /** The id that the stream had when this object was made. */
  readonly #streamId: string;
  /** The filters, each with the number of the last event that it does not apply to. */
  readonly #starts: readonly { readonly filter: string; readonly after: number; matches(topic: string): boolean }[];
  readonly #datedStart: DatedStart | null;
  readonly #subjects: readonly string[];
  readonly #reloads = new SingleFlight();

  private constructor(stream: Stream, group: string, filters: readonly string[], info: ConsumerInfo) {
    this.stream = stream;
    this.#streamId = stream.id;
    this.group = group;
    this.name = info.name;
    this.filters = filters;
    this.matches = compileFilters(filters);
    const stored: [string, number][] | null = JSON.parse(info.config.metadata?.[FILTER_STARTS] ?? "null");
    this.#starts = (stored ?? filters.map((filter) => [filter, 0] as const))
      .map(([filter, after]) => ({ filter, after, matches: compileFilter(filter) }));
    this.#datedStart = JSON.parse(info.config.metadata?.[DATED_START] ?? "null");
    this.ackWaitMs = (info.config.ack_wait ?? ACK_WAIT_MS * 1e6) / 1e6;
    this.maxBatch = readMaxBatch(info);
    this.#subjects = listConsumerSubjects(info);
  }

  /**
   * Returns the group of a consumer.
   *
   * @returns `undefined` if the consumer is not a work group of this bus
   */
  static from(stream: Stream, info: ConsumerInfo): GroupConsumer | undefined {
    const [, prefix, filters] = DESCRIPTION_PATTERN.exec(info.config.description ?? "") ?? [];
    if (prefix !== stream.prefix || !info.name.startsWith(CONSUMER_PREFIX)) return undefined;
    return new GroupConsumer(stream, info.name.slice(CONSUMER_PREFIX.length), JSON.parse(filters), info);
  }

  /** Returns all groups of a bus, each with its present state. */
  static async list(stream: Stream): Promise<{ consumer: GroupConsumer; info: ConsumerInfo }[]> {
    const infos = await Promise.all((await listGroupNames(stream)).map((group) => fetchConsumerInfo(stream, group)));
    return infos.flatMap((info) => {
      const consumer = info && GroupConsumer.from(stream, info);
      return info === undefined || consumer === undefined ? [] : [{ consumer, info }];
    });
  }

  /** Creates a group whose jobs begin after a sequence. */
  static async create(
    stream: Stream,
    group: string,
    filters: readonly string[],
    after: number,
  ): Promise<GroupConsumer> {
    return new GroupConsumer(stream, group, filters, await createConsumer(stream, group, filters, { after }));
  }

  /**
   * Finds a group and widens it, or creates it.
   *
   * @param filters the worker's events; `undefined` stands for the filters of an existing group, and for all events in
   *   a new one
   * @param options the events that a new group begins with, and the worker's time to stop
   * @param onNotice receives the message that says where new filters begin
   * @throws {BusError} If the group would have too many filters, has an unfit setting, or JetStream refuses it.
   */
  static async join(
    stream: Stream,
    records: ChangeRecords,
    group: string,
    filters: readonly string[] | undefined,
    options: JoinOptions,
    onNotice?: (notice: string) => void,
  ): Promise<GroupConsumer> {
    const { graceMs = 0 } = options;
    await stream.checkSettings("work");
    const hasRun = await records.readProgress(group) !== undefined;
    const found = await fetchConsumerInfo(stream, group);
    if (found === undefined && hasRun) await checkConsumerExists(stream, group);
    const info = found ??
      await createConsumer(stream, group, filters ?? [">"], await locateStart(stream, group, options));
    const consumer = GroupConsumer.from(stream, info);
    if (consumer === undefined) {
      throw new BusError(
        "conflict",
        `cannot work on the group ${group}: the stream ${JSON.stringify(stream.name)} has a consumer ` +
          `${info.name} for another program or another prefix; use another name`,
      );
    }
    const refusal = explainRefusal(findGroupSettings(info.config), "work");
    if (refusal !== undefined) {
      throw new BusError("conflict", `cannot work on the group ${group}: its consumer ${info.name} ${refusal}`);
    }
    if (!hasRun) await records.writeProgress(group, { streamId: stream.id, sequence: 0 });
    // The ack-wait must cover the grace period and an equal renewal window, which is capped at the default ack-wait.
    const minAckWaitMs = Math.ceil(graceMs + Math.min(graceMs, ACK_WAIT_MS));
    const added = selectUncovered(filters ?? [], consumer.filters);
    if (added.length === 0 && consumer.ackWaitMs >= minAckWaitMs && !consumer.#lacksSubjects) return consumer;
    const updated = await consumer.update(records, (current) => ({
      filters: widenFilters({ name: group, filters: current.filters }, filters),
      ackWaitMs: Math.max(current.ackWaitMs, minAckWaitMs),
    }));
    const start = info.num_waiting > 0 ? "the next event" : "the first event that the group has not passed";
    if (added.length > 0) onNotice?.(formatNewFilters(group, added, start));
    return updated;
  }

  /** Whether the consumer misses events of its filters. In format 2, the subjects for a last `*` may stop at a dot. */
  get #lacksSubjects(): boolean {
    const needed = this.filters.flatMap((filter) => filterToSubjects(this.stream.prefix, filter));
    return !needed.every((narrow) => this.#subjects.some((wide) => coversSubject(wide, narrow)));
  }

  /** Whether an event matches a filter that the group had when the event was published, and is not before its start. */
  isJob(event: RawEvent, sequence: number): boolean {
    if (isMarker(event)) return false;
    const { topic, time } = event;
    const start = this.#datedStart;
    if (start !== null && sequence <= start.last && time < start.since) return false;
    return this.#starts.some(({ after, matches }) => sequence > after && matches(topic));
  }

  /**
   * Returns the consumer as it is now. Another process may have changed its filters.
   *
   * @throws {BusError} If the group was deleted.
   */
  reload(): Promise<GroupConsumer> {
    return this.#reloads.runShared("", async () => {
      const info = await this.fetchInfo();
      const current = info && GroupConsumer.from(this.stream, info);
      if (current === undefined) throw createMissingGroupError(this.group);
      return current;
    });
  }

  /** Changes the consumer, which keeps its position. `change` receives the consumer as it is now. */
  update(
    records: ChangeRecords,
    change: (current: GroupConsumer) => Pick<GroupConsumer, "filters" | "ackWaitMs">,
  ): Promise<GroupConsumer> {
    const { stream, group, name } = this;
    return records.withLock(group, async () => {
      const current = await this.reload();
      const { filters, ackWaitMs } = change(current);
      const changesFilters = filters.join(" ") !== current.filters.join(" ");
      // NATS 2.9 accepts another subject, but then wakes no worker for the events that it adds.
      if (changesFilters && !stream.hasMinorVersion(10)) {
        throw createPublicError(
          "unsupported",
          `cannot change the filters of the group ${group}, which has ${current.filters.join(" ")}: ` +
            "this server of NATS cannot change the subjects of a consumer; use NATS 2.10 or later",
        );
      }
      const metadata = (changesFilters || (current.#lacksSubjects && stream.hasMinorVersion(10))) &&
        { metadata: await current.#createMetadata(filters, records) };
      const config = { ...toFilterConfig(stream, filters), ack_wait: Math.round(ackWaitMs * 1e6), ...metadata };
      const update = () => stream.manager.consumers.update(stream.name, name, config);
      await stream.connection.request(update).catch((error) => {
        throw toLimitError(error, `change the group ${group}`);
      });
      // WORKAROUND(NATS 2.15.3): after a restart, the server answers the first update with the old options.
      return await this.reload();
    });
  }

  /** Returns the metadata for other filters. The new ones begin after the events that the group has passed. */
  async #createMetadata(filters: readonly string[], records: ChangeRecords): Promise<Record<string, string>> {
    const { last } = await this.stream.fetchState();
    const hasIdleWorker = ((await this.fetchInfo())?.num_waiting ?? 0) > 0;
    // The stream may have lost its last events since the workers recorded their progress.
    const passed = hasIdleWorker ? last : Math.min(last, await records.readProgress(this.group) ?? 0);
    const starts = new Map(filters.map((filter) => [filter, passed]));
    for (const { filter, after } of this.#starts) {
      // The jobs of a removed filter stay if another one matches them, so its start must stay, too.
      const isCovered = filters.some((other) => filterCovers(other, filter));
      for (const heir of isCovered ? [filter] : filters.filter((other) => mayOverlap(this.stream, other, filter))) {
        starts.set(heir, Math.min(after, starts.get(heir) ?? after));
      }
    }
    return {
      [FILTERS_CHANGED_AT]: `${last}`,
      [FILTER_STARTS]: JSON.stringify([...starts]),
      ...formatDatedStart(this.#datedStart),
    };
  }

  /** Stops the deliveries until an operator resumes them. */
  async pause(): Promise<void> {
    const { connection, manager, name } = this.stream;
    const until = new Date(Date.now() + MAX_DELAY_MS);
    await connection.request(() => manager.consumers.pause(name, this.name, until));
  }

  /** Whether an operator has paused the group. The jobs of a batch share one request. */
  isPaused(): Promise<boolean> {
    return this.#reloads.runShared("paused", async () => (await this.fetchInfo())?.paused === true);
  }

  /** Answers the last delivery of a job in place of the worker that has requeued it. */
  async sendAckBySequence({ delivered }: ConsumerInfo, sequence: number, text: string): Promise<void> {
    // JetStream accepts the number of any later delivery.
    await this.sendAck(`$JS.ACK.${this.stream.name}.${this.name}.1.${sequence}.${delivered.consumer_seq}.0.0`, text);
  }

  /** Returns the current state of the consumer; `undefined` if it was deleted. */
  async fetchInfo(): Promise<ConsumerInfo | undefined> {
    const info = await fetchConsumerInfo(this.stream, this.group);
    // A node that is starting reports a consumer as missing until it has loaded it.
    if (info !== undefined || !this.stream.connection.isClustered) return info;
    if ((await listConsumerNames(this.stream)).includes(this.name)) throw new Error("the NATS consumer has no leader");
  }

  /** Deletes the consumer, unless that has happened already. */
  async delete(): Promise<void> {
    const { connection, manager, name } = this.stream;
    await connection.request(() => manager.consumers.delete(name, this.name)).catch(ignoreIf(isConsumerNotFound));
  }

  /**
   * Finds out whether the stream is gone, or another one has its name. An answer would then reach the job of another
   * event with the same number.
   *
   * @throws {Error} If the request fails.
   */
  async hasLostStream(): Promise<boolean> {
    const state = await this.stream.fetchState().catch(ignoreIf(isStreamNotFound));
    return state === undefined || this.stream.id !== this.#streamId;
  }

  /**
   * Answers a delivery, and waits for the server's confirmation.
   *
   * @param subject the reply subject of the delivery
   * @param text `+ACK`, `-NAK`, `+WPI` or `+TERM`
   * @param shouldRetry whether the answer is still right, if a cluster has to elect a leader first
   * @throws {BusError} If the server has not confirmed it.
   */
  async sendAck(subject: string, text: string, shouldRetry?: () => boolean): Promise<void> {
    // A second `-NAK` would take the job from its next worker, so it is repeated only after a failure.
    const isLost = () => !text.startsWith("-NAK");
    try {
      await this.stream.connection.request(() => this.#request(subject, text), { isLost, shouldRetry });
    } catch (error) {
      throw this.#toAckError(error);
    }
  }

  /**
   * Acknowledges a job, and waits for the server's confirmation. While the server does not answer, the message is sent
   * again.
   *
   * @param subject the reply subject of the delivery
   * @param job the number of the event in the stream, and when it was delivered, in milliseconds since 1970
   * @throws {BusError} If the server has not confirmed it.
   */
  async acknowledge(
    subject: string,
    { sequence, since }: { readonly sequence: number; readonly since: number },
    shouldRetry: () => boolean,
  ): Promise<void> {
    const { connection } = this.stream;
    let attempts = 0;
    const send = async () => {
      // A server that was killed may have forgotten the delivery. It confirms nothing then, and delivers the job again.
      const mayHaveRestarted = attempts++ > 0 || since <= connection.connectedAt;
      if (!mayHaveRestarted || !await this.#hasLostDelivery(sequence)) await this.#request(subject, "+ACK");
    };
    const awaitLeader = () => this.fetchInfo().then(() => true, () => true);
    for (;;) {
      try {
        return await connection.request(send, { isLost: awaitLeader, shouldRetry });
      } catch (error) {
        if (isPermanentError(error) || !shouldRetry()) throw this.#toAckError(error);
        await sleep(RETRY_DELAY_MS);
      }
    }
  }

  async #hasLostDelivery(sequence: number): Promise<boolean> {
    // The client would buffer the request until it times out.
    if (!this.stream.connection.isConnected) throw new Error(DISCONNECTED_MESSAGE);
    if (await this.hasLostStream()) return true;
    const info = await this.fetchInfo();
    return info !== undefined && info.delivered.stream_seq < sequence;
  }

  #toAckError(error: unknown): BusError {
    if (error instanceof BusError) return error;
    const reason = error instanceof errors.NoRespondersError
      ? "the group has been deleted, or its consumer has no leader in the NATS cluster"
      : describeNatsError(error);
    return wrapNatsError(error, `cannot answer a job of the group ${this.group}: ${reason}`);
  }

  /** Sends a request. Rejects when the connection ends, since the answer would not come. */
  async #request(subject: string, text: string): Promise<void> {
    const { connection } = this.stream;
    const { promise: disconnected, reject } = Promise.withResolvers<never>();
    const listener: ConnectionListener = {
      onDisconnect: () => reject(new errors.RequestError(DISCONNECTED_MESSAGE)),
      onLost: reject,
    };
    if (!connection.isConnected) throw new Error(DISCONNECTED_MESSAGE);
    connection.addListener(listener);
    try {
      await Promise.race([connection.nats.request(subject, text, { timeout: REQUEST_TIMEOUT_MS }), disconnected]);
    } finally {
      connection.removeListener(listener);
    }
  }
}

/**
 * Returns the state of the consumer of a group.
 *
 * @returns `undefined` if there is none
 */
export async function fetchConsumerInfo(stream: Stream, group: string): Promise<ConsumerInfo | undefined> {
  const { connection, manager, name } = stream;
  return await connection.request(() => manager.consumers.info(name, CONSUMER_PREFIX + group), CHEAP)
    .catch(ignoreIf(isConsumerNotFound));
}

function isConsumerNotFound(error: unknown): boolean {
  return error instanceof JetStreamApiError && error.code === CONSUMER_NOT_FOUND;
}

/**
 * Returns the state of each group of a stream, by its name, also those of other buses. JetStream's own list leaves out
 * a consumer without a leader.
 *
 * @throws {Error} If the state of a group is not known.
 */
export async function fetchGroupInfos(stream: Stream): Promise<Map<string, ConsumerInfo>> {
  const infos = new Map<string, ConsumerInfo>();
  await Promise.all((await listGroupNames(stream)).map(async (group) => {
    const info = await fetchConsumerInfo(stream, group);
    if (info === undefined) {
      if ((await listGroupNames(stream)).includes(group)) throw new Error(`${group}'s consumer has no leader`);
    } else if (DESCRIPTION_PATTERN.test(info.config.description ?? "")) infos.set(group, info);
  }));
  return infos;
}

/**
 * Checks that a group which has run still has its consumer. NATS drops one without a word, as at a restart with a lower
 * `max_request_batch`. A new consumer would repeat the finished jobs, and retention would remove the waiting ones.
 *
 * @throws {BusError} If the consumer is gone.
 */
export async function checkConsumerExists(stream: Stream, group: string): Promise<void> {
  if ((await listGroupNames(stream)).includes(group)) return;
  throw createPublicError(
    "conflict",
    `cannot tell which jobs of the group ${group} are finished: NATS has lost its consumer ${CONSUMER_PREFIX}${group}; ` +
      `if you have lowered a limit of the server, restore that; otherwise run ollie jobs delete -g ${group}, and ` +
      "start the group again with --since",
  );
}

async function listGroupNames(stream: Stream): Promise<string[]> {
  const names = (await listConsumerNames(stream)).filter((name) => name.startsWith(CONSUMER_PREFIX));
  return names.map((name) => name.slice(CONSUMER_PREFIX.length));
}

/** Returns the maximum number of jobs in one request to a consumer. */
export function readMaxBatch({ config }: ConsumerInfo): number {
  return config.max_batch || Infinity;
}

/** Returns the subjects of a consumer. */
export function listConsumerSubjects({ config }: ConsumerInfo): string[] {
  return config.filter_subjects ?? [config.filter_subject ?? ">"];
}

/**
 * Returns the number of the event after which the jobs begin that no worker has had. JetStream does not report that it
 * has skipped events of other subjects. It delivers none of them once a new filter matches them.
 */
export function findBacklogStart({ delivered, num_pending, config }: ConsumerInfo): number {
  return Math.max(delivered.stream_seq, num_pending === 0 ? Number(config.metadata?.[FILTERS_CHANGED_AT] ?? 0) : 0);
}

/** Whether two filters may match the same topic. */
function mayOverlap(stream: Stream, one: string, other: string): boolean {
  const subjects = stream.toFilterSubjects([other]);
  return stream.toFilterSubjects([one]).some((left) => subjects.some((right) => subjectsOverlap(left, right)));
}

/** Returns the options of a consumer that its filters decide. An update must clear the form of subjects that it had. */
function toFilterConfig(stream: Stream, filters: readonly string[]) {
  const subjects = stream.toFilterSubjects(filters);
  return {
    description: `Ollie's work group (${FORMAT_DESCRIPTION}) on ${stream.prefix} for ${JSON.stringify(filters)}`,
    filter_subject: subjects.length > 1 ? undefined : subjects[0],
    filter_subjects: subjects.length > 1 ? subjects : undefined,
  };
}

function formatDatedStart(start: DatedStart | null): Record<string, string> {
  return start === null ? {} : { [DATED_START]: JSON.stringify(start) };
}

/** Where a new consumer begins. */
type GroupOrigin = "start" | "now" | { readonly after: number; readonly dated?: DatedStart };

/**
 * Finds where a new group begins.
 *
 * @throws {BusError} If that is a time, and the server cannot store it.
 */
async function locateStart(stream: Stream, group: string, options: JoinOptions): Promise<GroupOrigin> {
  const { from = "start", moved, signal } = options;
  if (typeof from === "string") return from;
  if (!stream.hasMinorVersion(10)) {
    throw createPublicError(
      "unsupported",
      `cannot start the group ${group} at a time: this server of NATS has no metadata for consumers; ` +
        "use NATS 2.10 or later",
    );
  }
  const { since } = from;
  const { last } = await stream.fetchState();
  const after = await findSequenceBeforeTime(stream, stream.moveMark && moved, { since, last, signal });
  // A search that was cut short has not found the start.
  signal.throwIfAborted();
  return { after, dated: { since, last } };
}

async function createConsumer(
  stream: Stream,
  group: string,
  filters: readonly string[],
  from: GroupOrigin,
): Promise<ConsumerInfo> {
  const add = () =>
    stream.manager.consumers.add(stream.name, {
      durable_name: CONSUMER_PREFIX + group,
      ack_policy: AckPolicy.Explicit,
      ack_wait: ACK_WAIT_MS * 1e6,
      ...typeof from === "object"
        ? {
          deliver_policy: DeliverPolicy.StartSequence,
          opt_start_seq: from.after + 1,
          ...from.dated && { metadata: formatDatedStart(from.dated) },
        }
        : { deliver_policy: from === "now" ? DeliverPolicy.New : DeliverPolicy.All },
      // Jobs that wait for their next attempt count, too, and must not stop the others.
      max_ack_pending: -1,
      // JetStream would silently drop a job after its last attempt.
      max_deliver: -1,
      max_waiting: MAX_WAITING_PULLS,
      ...toFilterConfig(stream, filters),
    });
  try {
    return await stream.connection.request(add);
  } catch (error) {
    // Another worker may have created the group at the same moment.
    const info = await fetchConsumerInfo(stream, group);
    if (info !== undefined) return info;
    throw toLimitError(error, `create the group ${group}`);
  }
}

/** Returns an error that names the limit which a request has met. Any other error stays, since a retry may cure it. */
function toLimitError(error: unknown, action: string): unknown {
  const limit = explainLimit(error);
  return limit === undefined ? error : wrapNatsError(error, `cannot ${action}: ${limit}`);
}
