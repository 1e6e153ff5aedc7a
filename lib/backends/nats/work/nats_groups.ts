/**
 * The work groups of a bus on NATS, as an operator sees them. Counts come from JetStream's consumers, failed and dead
 * jobs from the records, and running jobs from their workers.
 *
 * @module
 */
import { BusError, groupInUse, missingGroup } from "../../../bus/errors.ts";
import type { BusEvent } from "../../../bus/event/event.ts";
import { timeAt } from "../../../bus/event/time.ts";
import type { JobLease, JobStanding, LeaseAction } from "../../../bus/job.ts";
import {
  compareJobs,
  type GroupStatus,
  type JobDetails,
  type JobState,
  type JobStatus,
  OPEN_JOB_STATES,
  type WorkGroups,
} from "../../../bus/work.ts";
import { RECENT_STATES } from "../../../bus/work_words.ts";
import { isEventId, parseEventId } from "../event_id.ts";
import type { ConsumerInfo } from "../library.ts";
import { storedEvent } from "../message.ts";
import type { Stream } from "../stream/stream.ts";
import { StreamReplay } from "../stream/replay.ts";
import { notNow, type Workplace } from "./delivered_job.ts";
import { noHistory } from "./errors.ts";
import { consumerInfo, GroupConsumer, NEVER_MS } from "./group_consumer.ts";
import { applyAnswer, findLease, type JobRecord, type JobRecords, type RecordedLease } from "./job_records.ts";
import { askWorkers, type WorkerReport } from "./worker_reports.ts";

/** The parts of a bus that its groups use. */
export interface GroupSource {
  /** The stream of the bus. */
  readonly stream: Stream;
  /** The records of the jobs that workers have tried in vain. */
  readonly records: JobRecords;
}

/** One group, with its present state. */
interface Group extends Workplace {
  readonly info: ConsumerInfo;
}

/** The groups of one bus. */
export class NatsGroups implements WorkGroups {
  readonly #connect: () => Promise<GroupSource>;

  /** @param connect connects the bus */
  constructor(connect: () => Promise<GroupSource>) {
    this.#connect = connect;
  }

  async list(): Promise<readonly GroupStatus[]> {
    const { stream, records } = await this.#connect();
    const groups: Group[] = [];
    for await (const info of stream.manager.consumers.list(stream.name)) {
      const group = GroupConsumer.from(stream, info);
      if (group !== undefined) groups.push({ group, records, info });
    }
    groups.sort((one, other) => one.group.group < other.group.group ? -1 : 1);
    return await Promise.all(groups.map(statusOf));
  }

  async jobs(name: string, states: readonly JobState[] = OPEN_JOB_STATES): Promise<readonly JobStatus[]> {
    // A list of all jobs, or of all recent ones, has those that NATS keeps.
    const finished = states.find((state) => state === "done" || state === "cancelled");
    if (finished !== undefined && !RECENT_STATES.every((state) => states.includes(state))) {
      throw noHistory(`list the ${finished} jobs of the group ${name}`);
    }
    const group = await this.#find(name);
    const jobs = await triedJobs(group, await findWorkers(group));
    if (states.includes("waiting")) jobs.push(...await waitingJobs(group));
    return jobs.filter(({ state }) => states.includes(state)).sort(compareJobs);
  }

  async job(name: string, id: string): Promise<JobDetails | undefined> {
    const job = await findJob(await this.#find(name), id);
    return job && { ...job, attempts: [] };
  }

  async payload(name: string, id: string): Promise<Uint8Array | undefined> {
    const group = await this.#find(name);
    return await findJob(group, id) && (await eventOf(group, id))?.payload;
  }

  async settle(name: string, lease: JobLease, action: LeaseAction): Promise<JobStanding> {
    const group = await this.#find(name);
    const { records } = group;
    const sequence = sequenceOf(group, lease.id);
    if (sequence === undefined) return "lost";
    let held: RecordedLease | undefined;
    const { before, after } = await records.update(name, sequence, (record) => {
      held = record.lease?.secret === lease.secret && record.topic === lease.topic ? findLease(record) : undefined;
      return held && applyLeaseAction(record, held, action);
    });
    if (held === undefined || before === undefined || after === undefined) return "lost";
    if (action.type === "done") {
      // The record goes last, so that the holder can repeat an acknowledgement that has failed.
      await answer(group, sequence, "+ACK");
      await Promise.all([records.remove(name, sequence), records.unhandled(name).add(-1)]);
    } else if (after.lease === undefined || after.due < before.due) {
      // For a longer lease, a worker delays the job again. A message from here could overtake the holder's answer.
      await answer(group, sequence, notNow(after.due - Date.now()));
    }
    return "ok";
  }

  async cancel(name: string, ids: readonly string[]): Promise<number> {
    const group = await this.#find(name);
    const reports = await findWorkers(group);
    const running = new Set(reports.flat().map(({ id }) => id));
    for (const id of ids) {
      if (!running.has(id) && await unreadJob(group, id) === undefined) continue;
      throw new BusError(
        `cannot cancel the job ${JSON.stringify(id)} of the group ${name}: NATS cancels a job only between two ` +
          "attempts; to cancel a waiting or running job, use a directory",
      );
    }
    const chosen = (await idleJobs(group, reports, ids)).filter(([, { state }]) => state !== "dead");
    return await terminate(group, chosen);
  }

  async pause(name: string): Promise<void> {
    const { stream, name: consumer } = await this.#findPausable("pause", name);
    await stream.manager.consumers.pause(stream.name, consumer, new Date(Date.now() + NEVER_MS));
  }

  async resume(name: string): Promise<void> {
    const { stream, name: consumer } = await this.#findPausable("resume", name);
    await stream.manager.consumers.resume(stream.name, consumer);
  }

  async retry(name: string, ids?: readonly string[]): Promise<number> {
    const group = await this.#find(name);
    const { records, group: { group: own } } = group;
    const chosen = await idleJobs(group, await findWorkers(group), ids);
    for (const [sequence, { reason: _, lease: _expired, ...record }] of chosen) {
      await records.write(own, { ...record, state: "waiting", failures: 0, since: Date.now(), due: Date.now() });
      await answer(group, sequence, notNow(0));
    }
    return chosen.length;
  }

  async drop(name: string, ids?: readonly string[]): Promise<number> {
    const group = await this.#find(name);
    return await terminate(group, await idleJobs(group, await findWorkers(group), ids));
  }

  async delete(name: string): Promise<void> {
    const found = await this.#find(name);
    const { group, records } = found;
    const { length } = await findWorkers(found);
    if (length > 0) throw groupInUse(name, length);
    const { manager, name: stream } = group.stream;
    await manager.consumers.delete(stream, group.name);
    await records.remove(name, ">");
  }

  async #findPausable(action: string, name: string): Promise<GroupConsumer> {
    const { group } = await this.#find(name);
    if (group.stream.hasRelease(11)) return group;
    throw new BusError(
      `cannot ${action} the group ${name}: this server of NATS cannot pause a consumer; use NATS 2.11 or later`,
    );
  }

  async #find(name: string): Promise<Group> {
    const { stream, records } = await this.#connect();
    // The ids of events change if the stream was replaced.
    await stream.info();
    const info = await consumerInfo(stream, name);
    const group = info && GroupConsumer.from(stream, info);
    if (info === undefined || group === undefined) throw missingGroup(name);
    return { group, records, info };
  }
}

/** Returns the record after an action under a lease; `undefined` if the action leaves it as it is. */
function applyLeaseAction(record: JobRecord, lease: RecordedLease, action: LeaseAction): JobRecord | undefined {
  if (action.type === "done" || action.type === "log") return undefined;
  const { secret, since, options, lastReason } = lease;
  const job = { ...record, failures: record.failures - 1, reason: lastReason };
  if (action.type !== "extend") return applyAnswer(job, action, options);
  const extended = applyAnswer(job, { type: "lease", secret, leaseMs: action.leaseMs ?? lease.leaseMs }, options);
  return { ...extended, lease: extended.lease && { ...extended.lease, since } };
}

/** Returns the jobs of each worker. The holder of a lease counts as a worker. */
async function findWorkers(group: Group): Promise<WorkerReport[]> {
  const [reports, leased] = await Promise.all([askWorkers(group.group), leasedJobs(group)]);
  return [...reports, ...leased.map((job) => [job])];
}

async function leasedJobs(group: Group): Promise<JobStatus[]> {
  return [...(await currentRecords(group)).values()].flatMap((record) => {
    const lease = findLease(record);
    if (lease === undefined) return [];
    const { id, time, topic, failures } = record;
    const { options: { worker }, since, lastReason: reason } = lease;
    const running = { state: "running", failures: failures - 1, worker, since: timeAt(since) } as const;
    return [{ id, time, topic, ...running, ...reason === undefined ? {} : { reason } }];
  });
}

/** Answers the last delivery of a job in place of the worker that has given it back. */
async function answer({ group, info }: Group, sequence: number, text: string): Promise<void> {
  // JetStream accepts the number of any later delivery.
  const subject = `$JS.ACK.${group.stream.name}.${group.name}.1.${sequence}.${info.delivered.consumer_seq}.0.0`;
  await group.answer(subject, text);
}

/** Ends jobs that no worker has, and returns their number. */
async function terminate(group: Group, jobs: readonly [number, JobRecord][]): Promise<number> {
  for (const [sequence] of jobs) {
    await answer(group, sequence, "+TERM");
    await group.records.remove(group.group.group, sequence);
  }
  return jobs.length;
}

/**
 * Looks a job up.
 *
 * @throws {BusError} If the group has delivered the job, and neither a worker nor a record has it.
 */
async function findJob(group: Group, id: string): Promise<JobStatus | undefined> {
  const tried = await triedJobs(group, await findWorkers(group));
  const job = tried.find((job) => job.id === id) ?? await unreadJob(group, id);
  if (job !== undefined) return job;
  if ((sequenceOf(group, id) ?? Infinity) > group.info.delivered.stream_seq) return undefined;
  const event = await eventOf(group, id);
  if (event !== undefined && !group.group.matches(event.topic)) return undefined;
  throw noHistory(`look up the job ${JSON.stringify(id)} of the group ${group.group.group}`);
}

/** Returns a job if no worker has had it yet. */
async function unreadJob(group: Group, id: string): Promise<JobStatus | undefined> {
  if ((sequenceOf(group, id) ?? 0) <= group.info.delivered.stream_seq) return undefined;
  const event = await eventOf(group, id);
  return event !== undefined && group.group.matches(event.topic) ? waitingJob(event) : undefined;
}

function waitingJob({ id, time, topic }: BusEvent): JobStatus {
  return { id, time, topic, state: "waiting", failures: 0 };
}

/** Returns the number of an event; `undefined` if the text is not the id of an event in the group's stream. */
function sequenceOf({ group: { stream } }: Group, id: string): number | undefined {
  if (!isEventId(id)) return undefined;
  const { sequence, streamId } = parseEventId(id);
  return streamId === stream.id && sequence > 0 ? sequence : undefined;
}

async function eventOf(group: Group, id: string): Promise<BusEvent | undefined> {
  const seq = sequenceOf(group, id);
  return seq === undefined ? undefined : await storedEvent(group.group.stream, { seq });
}

/** Returns the records of jobs that no worker has: those with the given ids, or else all dead ones. */
async function idleJobs(
  group: Group,
  reports: readonly WorkerReport[],
  ids: readonly string[] | undefined,
): Promise<[number, JobRecord][]> {
  const running = new Set(reports.flat().map(({ id }) => id));
  return [...await currentRecords(group)].filter(([, { id, state }]) => {
    return !running.has(id) && (ids === undefined ? state === "dead" : ids.includes(id));
  });
}

/**
 * Returns the records of a group whose events the stream still holds. Without its event, no worker can handle a job.
 */
async function currentRecords(
  { group: { group, stream }, records }: Workplace,
): Promise<ReadonlyMap<number, JobRecord>> {
  const all = await records.list(group);
  if (all.size === 0) return all;
  const { first } = await stream.info();
  const removed = [...all.keys()].filter((sequence) => sequence < first);
  await Promise.all(removed.map((sequence) => records.remove(group, sequence)));
  return new Map([...all].filter(([sequence]) => sequence >= first));
}

/** Returns the jobs that workers have, or have given back. */
async function triedJobs(group: Group, reports: readonly WorkerReport[]): Promise<JobStatus[]> {
  const running = reports.flat();
  const ids = new Set(running.map(({ id }) => id));
  const records = Array.from((await currentRecords(group)).values()).filter(({ id }) => !ids.has(id));
  return [...running, ...records.map(statusIn)];
}

function statusIn({ deliveries: _, lease: _expired, state, since, due, ...job }: JobRecord): JobStatus {
  return {
    ...job,
    state,
    ...state === "dead" ? { since: timeAt(since) } : {},
    ...state === "retrying" ? { due: timeAt(Math.max(due, Date.now())) } : {},
  };
}

/** Returns the jobs that no worker has had yet. */
async function waitingJobs({ group: { stream, filters, matches }, info }: Group): Promise<JobStatus[]> {
  const jobs: JobStatus[] = [];
  if (info.num_pending === 0) return jobs;
  const after = info.delivered.stream_seq;
  const replay = new StreamReplay(stream, stream.subjectsOf(filters), { after }, { headersOnly: true });
  for await (const events of replay.events()) {
    jobs.push(...events.filter(({ topic }) => matches(topic)).map(waitingJob));
  }
  return jobs;
}

async function statusOf(group: Group): Promise<GroupStatus> {
  const { group: own, records, info } = group;
  const [reports, leased] = await Promise.all([askWorkers(own), leasedJobs(group)]);
  const tried = await triedJobs(group, [...reports, leased]);
  const jobs = { waiting: 0, running: 0, retrying: 0, dead: 0 };
  for (const state of OPEN_JOB_STATES) jobs[state] = tried.filter((job) => job.state === state).length;
  // The jobs of a worker that has vanished are pending, and no worker reports them.
  jobs.running = Math.max(jobs.running, info.num_ack_pending - jobs.waiting - jobs.retrying - jobs.dead);
  jobs.waiting += info.num_pending;
  const times = tried.filter(({ state }) => state !== "dead").map(({ time }) => time);
  if (info.num_pending > 0) times.push(...await firstTimes(group));
  const [oldest] = times.sort();
  // The count of unhandled deliveries includes those of leased jobs.
  const notDone = await records.unhandled(own.group).read() + jobs.running - leased.length;
  return {
    name: own.group,
    filters: own.filters,
    order: "none",
    paused: info.paused ?? false,
    workers: reports.length + leased.length,
    jobs,
    done: Math.max(0, info.delivered.consumer_seq - notDone),
    ...oldest === undefined ? {} : { oldest },
  };
}

/** Returns the times of the first events that no worker has had: one for each subject of the group. */
async function firstTimes({ group: { stream, filters }, info }: Group): Promise<string[]> {
  const seq = info.delivered.stream_seq + 1;
  const first = await Promise.all(
    stream.subjectsOf(filters).map((subject) => storedEvent(stream, { seq, next_by_subj: subject })),
  );
  return first.flatMap((event) => event === undefined ? [] : [event.time]);
}
