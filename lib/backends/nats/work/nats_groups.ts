/**
 * The work groups of a bus on NATS, as an operator sees them. Counts come from JetStream's consumers, failed and dead
 * jobs from the records, and running jobs from their workers.
 *
 * @module
 */
import { groupInUse, missingGroup } from "../../../bus/errors.ts";
import { timeAt } from "../../../bus/event/time.ts";
import { compareJobs, type GroupStatus, type JobState, type JobStatus, type WorkGroups } from "../../../bus/work.ts";
import type { ConsumerInfo } from "../library.ts";
import { storedEvent } from "../message.ts";
import type { Stream } from "../stream/stream.ts";
import { StreamReplay } from "../stream/replay.ts";
import { notNow, type Workplace } from "./delivered_job.ts";
import { consumerInfo, GroupConsumer } from "./group_consumer.ts";
import type { JobRecord, JobRecords } from "./job_records.ts";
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

  async jobs(name: string, states?: readonly JobState[]): Promise<readonly JobStatus[]> {
    const group = await this.#find(name);
    const jobs = await triedJobs(group, await askWorkers(group.group));
    if (states?.includes("waiting") ?? true) jobs.push(...await waitingJobs(group));
    return jobs.filter(({ state }) => states?.includes(state) ?? true).sort(compareJobs);
  }

  async retry(name: string, ids?: readonly string[]): Promise<number> {
    const group = await this.#find(name);
    const { records, group: { group: own } } = group;
    const chosen = await idleJobs(group, ids);
    for (const [sequence, { reason: _, ...record }] of chosen) {
      await records.write(own, { ...record, state: "waiting", failures: 0, since: Date.now(), due: Date.now() });
      await answer(group, sequence, notNow(0));
    }
    return chosen.length;
  }

  async drop(name: string, ids?: readonly string[]): Promise<number> {
    const group = await this.#find(name);
    const chosen = await idleJobs(group, ids);
    for (const [sequence] of chosen) {
      await answer(group, sequence, "+TERM");
      await group.records.remove(name, sequence);
    }
    return chosen.length;
  }

  async delete(name: string): Promise<void> {
    const { group, records } = await this.#find(name);
    const { length } = await askWorkers(group);
    if (length > 0) throw groupInUse(name, length);
    const { manager, name: stream } = group.stream;
    await manager.consumers.delete(stream, group.name);
    await records.remove(name, ">");
  }

  async #find(name: string): Promise<Group> {
    const { stream, records } = await this.#connect();
    const info = await consumerInfo(stream, name);
    const group = info && GroupConsumer.from(stream, info);
    if (info === undefined || group === undefined) throw missingGroup(name);
    return { group, records, info };
  }
}

/** Answers the last delivery of a job in place of the worker that has given it back. */
async function answer({ group, info }: Group, sequence: number, text: string): Promise<void> {
  // JetStream accepts the number of any later delivery.
  const subject = `$JS.ACK.${group.stream.name}.${group.name}.1.${sequence}.${info.delivered.consumer_seq}.0.0`;
  await group.answer(subject, text);
}

/** Returns the records of jobs that no worker has: those with the given ids, or else all dead ones. */
async function idleJobs(
  { group, records }: Workplace,
  ids: readonly string[] | undefined,
): Promise<[number, JobRecord][]> {
  const running = new Set((await askWorkers(group)).flat().map(({ id }) => id));
  return [...await currentRecords({ group, records })].filter(([, { id, state }]) => {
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
async function triedJobs(place: Workplace, reports: readonly WorkerReport[]): Promise<JobStatus[]> {
  const running = reports.flat();
  const ids = new Set(running.map(({ id }) => id));
  const records = Array.from((await currentRecords(place)).values()).filter(({ id }) => !ids.has(id));
  return [...running, ...records.map(statusIn)];
}

function statusIn({ deliveries: _, state, since, due, ...job }: JobRecord): JobStatus {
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
  const replay = new StreamReplay(stream, stream.subjectsOf(filters), { after: info.delivered.stream_seq }, true);
  try {
    for (let isLast = false; !isLast;) {
      const batch = await replay.read();
      isLast = batch.isLast;
      for (const event of batch.arrivals) {
        if (event instanceof Error || !matches(event.topic)) continue;
        jobs.push({ id: event.id, time: event.time, topic: event.topic, state: "waiting", failures: 0 });
      }
    }
    return jobs;
  } finally {
    replay.close();
  }
}

async function statusOf(group: Group): Promise<GroupStatus> {
  const { group: own, records, info } = group;
  const reports = await askWorkers(own);
  const tried = await triedJobs(group, reports);
  const jobs = { waiting: 0, running: 0, retrying: 0, dead: 0 };
  for (const { state } of tried) jobs[state]++;
  // The jobs of a worker that has vanished are pending, and no worker reports them.
  jobs.running = Math.max(jobs.running, info.num_ack_pending - jobs.waiting - jobs.retrying - jobs.dead);
  jobs.waiting += info.num_pending;
  const times = tried.filter(({ state }) => state !== "dead").map(({ time }) => time);
  if (info.num_pending > 0) times.push(...await firstTimes(group));
  const [oldest] = times.sort();
  return {
    name: own.group,
    filters: own.filters,
    order: "none",
    workers: reports.length,
    jobs,
    done: Math.max(0, info.delivered.consumer_seq - await records.unhandled(own.group).read() - jobs.running),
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
