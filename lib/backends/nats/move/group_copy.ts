/**
 * Copies a work group to a consumer. A new consumer knows only where it begins, which is the first unfinished job. So
 * the move then acts as a worker: it takes the jobs up to the last one that has had an attempt, and answers each as the
 * old bus had recorded it.
 *
 * @module
 */
import { hasPassed } from "../../../core/event/headers.ts";
import { compileFilters } from "../../../core/filter/filter.ts";
import { OPTION_FIELDS } from "../../../core/work/fields.ts";
import { toLostWorkerOutcome } from "../../../core/work/rules.ts";
import { sleep } from "../../../platform/async/timers.ts";
import { measureUtf8 } from "../../../platform/encoding/bytes.ts";
import { PUBLISH_TIMEOUT_MS } from "../../../platform/network/response_timeout.ts";
import { ignoreIf } from "../../../platform/runtime/errors.ts";
import { realTime } from "../../../platform/time/clock.ts";
import type { Row } from "../../store/event_table.ts";
import type { MoveSource } from "../../store/move/source.ts";
import { selectNewEvents } from "../../store/work/backlog.ts";
import { GroupPosition } from "../../store/work/group_position.ts";
import { countDiscarded, type Group, type JobRow, type StoredWorkerOptions } from "../../store/work/job_tables.ts";
import { type ConsumerConfig, errors, type Msg } from "../library.ts";
import { readMessage } from "../message.ts";
import { MISSING_FEATURES } from "../missing_features.ts";
import { formatNak, toAttemptedJob } from "../work/delivered_job.ts";
import { GroupConsumer } from "../work/group_consumer.ts";
import { applyAnswer, type AttemptedJob, type JobRecord, toRecord } from "../work/job_records.ts";
import type { GroupSource } from "../work/nats_groups.ts";
import type { PlannedRow } from "./events.ts";
import type { MessageLimits } from "./limits.ts";

/** The first release 2.x that can pause a consumer. */
const PAUSE_MINOR_VERSION = 11;

/** Maximum bytes of a group's filters as JSON. They share the 4096 bytes of a description with the prefix. */
const MAX_FILTER_BYTES = 3850;

/** The limits of a request for jobs. */
const PULL = { jobs: 1000, timeoutMs: 5000 } as const;

/** Time until a request that has brought no job is repeated, in milliseconds. */
const RETRY_DELAY_MS = 100;

/** The ack-wait while the move holds jobs, in milliseconds. A due job would come again before the next ones. */
const HOLD_MS = 24 * 60 * 60 * 1000;

/** An unfinished job. A running one has the options of its worker, and perhaps a lease. */
type OpenJob =
  & JobRow
  & { readonly options: string | null }
  & ({ readonly secret: null } | { readonly secret: string; readonly leaseMs: number; readonly leaseEnd: number });

const SELECT_OPEN_JOBS = `SELECT jobs.*, options, secret, duration AS leaseMs, leases.expires AS leaseEnd FROM jobs
  LEFT JOIN workers ON workers.number = jobs.worker LEFT JOIN leases ON leases.worker = jobs.worker
  WHERE jobs.name = ? AND (state IN ('blocked', 'waiting', 'retrying', 'held', 'running', 'dead') OR restarts)`;

/** The answer to a delivery that stays with the consumer. */
interface Requeue {
  readonly subject: string;
  readonly due: number;
}

/** The copy of one group. */
export class GroupCopy {
  readonly #source: MoveSource;
  readonly #group: Group;
  readonly #position: GroupPosition;
  /** Whether the consumer takes a topic for a job. The old bus also left out announcements. */
  readonly #matches: (topic: string) => boolean;
  /** The unfinished jobs whose events the move has yet to read, by id. */
  readonly #unseenJobs: Map<string, OpenJob>;
  /** The sequences of the unfinished jobs, and those jobs among them that are not simply waiting. */
  readonly #open: number[] = [];
  readonly #tried = new Map<number, OpenJob>();
  /** Number of matching events from the first unfinished job on. */
  #matched = 0;
  /** The last event that the move must answer, and the value of `#matched` there. */
  #lastAnswered = { sequence: 0, count: 0 };
  readonly #isPaused: boolean;

  private constructor(source: MoveSource, group: Group, isPaused: boolean) {
    const { table, sql } = source.store;
    this.#source = source;
    this.#group = group;
    this.#isPaused = isPaused;
    this.#position = new GroupPosition(table, group, sql === table.database);
    this.#matches = compileFilters(group.filters);
    this.#unseenJobs = new Map(sql.all<OpenJob>(SELECT_OPEN_JOBS, group.name).map((job) => [job.id, job]));
  }

  /** Begins the copy of a group, and reports its settings that NATS lacks. Returns `undefined` if it cannot move. */
  static plan(source: MoveSource, group: Group, { version, minorVersion }: MessageLimits): GroupCopy | undefined {
    const { name, filters, order, paused, settings } = group;
    if (measureUtf8(JSON.stringify(filters)) > MAX_FILTER_BYTES) {
      source.reportLoss(`the group ${name}: its filters are too long to store in a NATS consumer's description`);
      return undefined;
    }
    for (const option of ["order", "rate", "limit", "limitPerId", "coalesce", "announce"] as const) {
      if (option === "order" ? order === "none" : !settings[option]) continue;
      const [flag] = OPTION_FIELDS[option];
      source.reportLoss(`the option --${flag} of the group ${name}: ${MISSING_FEATURES[option].reason}`);
    }
    const canPause = minorVersion >= PAUSE_MINOR_VERSION;
    if (paused && !canPause) {
      source.reportLoss(`the pause of the group ${name}: it needs NATS 2.${PAUSE_MINOR_VERSION}, not ${version}`);
    }
    return new GroupCopy(source, group, paused && canPause);
  }

  /** Records the state of the jobs of the next rows, given the sequences of their messages. */
  addPage(page: readonly PlannedRow[], sequences: readonly (number | undefined)[]): void {
    const { name } = this.#group;
    const backlog = this.#selectBacklog(page.map(({ row }) => row));
    for (const [at, { row, event, isGap }] of page.entries()) {
      if (row.removed > 0) continue;
      const job = this.#unseenJobs.get(row.id);
      this.#unseenJobs.delete(row.id);
      const isOpen = job !== undefined || backlog.has(row.seq);
      const sequence = sequences[at];
      const isDelivered = event !== undefined && sequence !== undefined && this.#matches(event.topic);
      // The message in place of an event that stays behind has expired, so no handler receives it.
      if (isDelivered) this.#add(sequence, isOpen, isGap ? undefined : job);
      if (!isOpen || hasPassed(row.expires)) continue;
      if (isGap || !isDelivered) {
        this.#source.reportLoss(`the job ${row.id} of the group ${name}: its event cannot be copied to NATS unchanged`);
      } else if (row.priority !== 0) {
        this.#source.reportLoss(`the priorities in the group ${name}: ${MISSING_FEATURES.priority.reason}`);
      }
    }
  }

  /** Returns the numbers of the events that have yet to become jobs. */
  #selectBacklog(rows: readonly Row[]): Set<number> {
    const position = this.#position;
    const ahead = rows
      .filter(({ id, seq, removed }) => removed === 0 && seq > position.offset.seq && !position.excludes(id, seq))
      .map(({ id, seq, topic = "" }) => ({ id, seq, topic }));
    return new Set(selectNewEvents(this.#source.store.sql, this.#group, ahead).map(({ seq }) => seq));
  }

  /** Records an event that the old bus had yet to publish. */
  addUnpublished(id: string, topic: string, sequence: number): void {
    const isOpen = selectNewEvents(this.#source.store.sql, this.#group, [{ id, topic }]).length > 0;
    if (this.#matches(topic)) this.#add(sequence, isOpen, undefined);
  }

  #add(sequence: number, isOpen: boolean, job: OpenJob | undefined): void {
    if (isOpen) this.#open.push(sequence);
    if (this.#open.length === 0) return;
    this.#matched++;
    const isTried = job !== undefined && (job.failures > 0 || !["blocked", "waiting"].includes(job.state));
    if (isTried) this.#tried.set(sequence, job);
    if (isTried || !isOpen) this.#lastAnswered = { sequence, count: this.#matched };
  }

  /** Reports the unfinished jobs without an event. Call it after the last page. */
  reportMissingEvents(): void {
    for (const { id, name, expires } of this.#unseenJobs.values()) {
      if (!hasPassed(expires)) this.#source.reportLoss(`the job ${id} of the group ${name}: its event was removed`);
    }
  }

  /**
   * Creates the consumer, and the records of its jobs.
   *
   * @param last the sequence of the last event that the move has published
   * @throws {Error} If a request fails.
   */
  async create({ stream, records }: GroupSource, last: number): Promise<void> {
    const { name, filters, done, expired } = this.#group;
    const consumer = await GroupConsumer.create(stream, name, filters, (this.#open.at(0) ?? last + 1) - 1);
    const update = (config: Partial<ConsumerConfig>) =>
      stream.connection.request(() => stream.manager.consumers.update(stream.name, consumer.name, config));
    await update({ ack_wait: HOLD_MS * 1e6, headers_only: true });
    const { deliveries, requeues } = await this.#takeJobs(consumer, records);
    // The lock leaves a record, whose removal later distinguishes a deleted group from one that a power cut has lost.
    await records.withLock(name, () => update({ ack_wait: consumer.ackWaitMs * 1e6, headers_only: false }));
    await sendAnswers(consumer, requeues.map(({ subject, due }) => [subject, formatNak(due - Date.now())]));
    if (((await consumer.fetchInfo())?.num_ack_pending ?? Infinity) > requeues.length) {
      throw new Error(`the consumer of the group ${name} has lost an acknowledgement`);
    }
    const countDone = "SELECT count(*) AS number FROM jobs WHERE name = ? AND state = 'done'";
    const unhandled = deliveries - done - (this.#source.store.sql.getNumber(countDone, name) ?? 0);
    await records.addToCount(name, "unhandled", unhandled);
    await records.addToCount(name, "expired", expired);
    await records.addToCount(name, "discarded", countDiscarded(this.#source.store.sql, this.#group) - expired);
    if (this.#isPaused) await consumer.pause();
  }

  /** Acknowledges the finished jobs, and writes the records of the others. */
  async #takeJobs(consumer: GroupConsumer, records: GroupSource["records"]) {
    const { stream, group } = consumer;
    const requeues: Requeue[] = [];
    const end = this.#lastAnswered.sequence;
    let remaining = this.#lastAnswered.count;
    let [deliveries, sequence, openIndex] = [0, 0, 0];
    while (sequence < end) {
      const messages = await awaitJobs(consumer, Math.max(1, Math.min(PULL.jobs, consumer.maxBatch, remaining)), end);
      if (messages.length === 0) break;
      const answers: [subject: string, text: string][] = [];
      const written: JobRecord[] = [];
      for (const message of messages) {
        const delivery = readMessage(stream, message);
        if (delivery?.consumerSequence !== ++deliveries || delivery.deliveries > 1 || message.reply === undefined) {
          throw new Error(`the consumer of the group ${group} has lost a delivery`);
        }
        sequence = delivery.sequence;
        if (this.#matches(delivery.event.topic)) remaining--;
        while (this.#open[openIndex] < sequence) openIndex++;
        if (this.#open[openIndex] !== sequence) {
          answers.push([message.reply, "+ACK"]);
          continue;
        }
        const record = convertJob(toAttemptedJob({ ...delivery, record: undefined }), this.#tried.get(sequence));
        written.push(record);
        requeues.push({ subject: message.reply, due: record.due });
      }
      await Promise.all([sendAnswers(consumer, answers), ...written.map((record) => records.write(group, record))]);
    }
    return { deliveries, requeues };
  }
}

/** Returns the record of an unfinished job. A running one without a lease has lost its worker. */
function convertJob(delivered: AttemptedJob, old: OpenJob | undefined): JobRecord {
  if (old === undefined) return toRecord(delivered, 0);
  const job = { ...delivered, failures: old.failures, reason: old.reason || undefined };
  if (old.state === "dead") return toRecord(job, undefined, old.at);
  if (old.state === "held") return toRecord(job, 0);
  if (old.worker === null) return toRecord(job, old.state === "retrying" ? Math.max(0, old.at - Date.now()) : 0);
  const options: StoredWorkerOptions = JSON.parse(old.options ?? "{}");
  if (old.state === "cancelling") {
    // NATS cannot stop the attempt, so the restart waits until its worker must have noticed the loss of the job.
    const leaseMs = old.secret === null ? 0 : Math.max(0, old.leaseEnd - Date.now());
    return toRecord(delivered, leaseMs + (options.graceMs ?? 0));
  }
  if (old.secret === null) {
    return applyAnswer(job, toLostWorkerOutcome(options), options);
  }
  const { secret, leaseMs, leaseEnd } = old;
  return applyAnswer(job, { type: "lease", secret, leaseMs }, options, leaseEnd - leaseMs);
}

/**
 * Waits for the next jobs of a consumer. In a cluster, a new consumer refuses requests for a moment.
 *
 * @param end the sequence of an event that is yet to come
 * @returns no job if the limits of the stream have removed that event
 */
async function awaitJobs(consumer: GroupConsumer, count: number, end: number): Promise<Msg[]> {
  const { stream, group } = consumer;
  for (const deadline = realTime.now() + PUBLISH_TIMEOUT_MS; realTime.now() < deadline; await sleep(RETRY_DELAY_MS)) {
    const messages = await pullJobs(consumer, count)
      .catch(ignoreIf((error) => error instanceof errors.NoRespondersError)) ?? [];
    if (messages.length > 0 || await stream.fetchMessage({ seq: end }) === null) return messages;
  }
  throw new Error(`the consumer of the group ${group} does not deliver its jobs`);
}

/** Requests the next jobs of a consumer. Returns fewer if they do not come in time. */
async function pullJobs({ stream, name }: GroupConsumer, count: number): Promise<Msg[]> {
  const { connection: { nats }, manager } = stream;
  const subject = `${manager.getOptions().apiPrefix}.CONSUMER.MSG.NEXT.${stream.name}.${name}`;
  const request = JSON.stringify({ batch: count, expires: PULL.timeoutMs * 1e6 });
  const options = { strategy: "count", maxMessages: count, maxWait: 2 * PULL.timeoutMs, noMux: true } as const;
  const messages: Msg[] = [];
  for await (const message of await nats.requestMany(subject, request, options)) {
    // A status message ends the request.
    if (!message.reply) break;
    messages.push(message);
  }
  return messages;
}

/** Answers deliveries. The server handles them in order, so it need only confirm the last one of each batch. */
async function sendAnswers(consumer: GroupConsumer, answers: readonly (readonly [string, string])[]): Promise<void> {
  for (const [at, [subject, text]] of answers.entries()) {
    if (at % PULL.jobs === PULL.jobs - 1 || at === answers.length - 1) await consumer.sendAck(subject, text);
    else consumer.stream.connection.nats.publish(subject, text);
  }
}
