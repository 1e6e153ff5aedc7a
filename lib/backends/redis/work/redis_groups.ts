/**
 * The work groups of a Redis stream: the workers of this process, and the view of an operator.
 *
 * @module
 */
import { groupInUse, missingGroup } from "../../../bus/errors.ts";
import type { BusEvent } from "../../../bus/event/event.ts";
import { timeAt } from "../../../bus/event/time.ts";
import {
  compareJobs,
  type GroupStatus,
  type JobDetails,
  type Jobs,
  type JobState,
  type JobStatus,
  OPEN_JOB_STATES,
  type OpenJobState,
  type WorkGroups,
  type WorkOptions,
} from "../../../bus/work.ts";
import { compileFilters } from "../../../filter/filter.ts";
import { checkEngineOptions, checkOpenStates, finishedJob } from "../../../work/engines.ts";
import type { Argument } from "../redis_server.ts";
import { itemsOf, type Reply, textOf } from "../reply.ts";
import { entriesIn } from "../stream/entry.ts";
import { isAfterId, isEventId, timeOfId } from "../stream/id.ts";
import { type GroupBus, type JobRecord, NAME_PREFIX, scriptCommand, workerOf } from "./consumer_group.ts";
import { IdleWorkers } from "./idle_workers.ts";
import { RedisWorker } from "./redis_worker.ts";
import { DEAD, DELETE, NAMES, PAGE, PAUSE, PENDING, REMOVE, RETRY, STATUS } from "./scripts.ts";

/** A group at one moment, without the events that it has yet to read. `oldest` is the id of an event. */
interface Snapshot extends Omit<GroupStatus, "name"> {
  /** Id of the last entry that the group has read. */
  readonly position: string;
  /** Ids of the cancelled jobs that the group still has. */
  readonly cancelled: ReadonlySet<string>;
}

/** A job, as a script lists it. Times are in milliseconds since 1970. */
interface ListedJob extends JobRecord {
  readonly id: string;
  readonly state: OpenJobState;
  readonly consumer?: string;
  readonly since?: number;
  readonly due?: number;
}

/** The groups of one bus. */
export class RedisGroups implements WorkGroups {
  readonly #bus: GroupBus;
  /** The workers of this process, by group. */
  readonly #crews = new Map<string, { readonly workers: Set<RedisWorker>; readonly idle: IdleWorkers }>();

  /** @param bus the bus */
  constructor(bus: GroupBus) {
    this.#bus = bus;
  }

  /**
   * Adds a worker to a group, which is created if it is missing.
   *
   * @throws {BusError} If Redis cannot honour an option.
   */
  work(group: string, filters: readonly string[] | undefined, options: WorkOptions): Jobs {
    checkEngineOptions("Redis", group, options);
    const { workers, idle } = this.#crews.get(group) ?? { workers: new Set(), idle: new IdleWorkers(this.#bus, group) };
    this.#crews.set(group, { workers, idle });
    const worker = new RedisWorker({ bus: this.#bus, group, idle }, filters, options, () => {
      workers.delete(worker);
      if (workers.size > 0) return;
      this.#crews.delete(group);
      idle.close();
    });
    workers.add(worker);
    return worker.jobs;
  }

  /** Cancels all workers. */
  async close(): Promise<void> {
    const all = Array.from(this.#crews.values()).flatMap(({ workers }) => [...workers]);
    await Promise.all(all.map(({ jobs }) => jobs.return()));
  }

  async names(): Promise<readonly string[]> {
    const all = itemsOf(await this.#send(["EVAL", NAMES, 1, this.#bus.keys.stream])).map(textOf);
    return all.filter((name) => name.startsWith(NAME_PREFIX)).map((name) => name.slice(NAME_PREFIX.length)).sort();
  }

  async list(): Promise<readonly GroupStatus[]> {
    const groups: GroupStatus[] = [];
    for (const name of await this.names()) {
      const reply = await this.#send(scriptCommand(this.#bus.keys, name, STATUS, {}));
      // An operator may have deleted the group meanwhile.
      if (reply !== null) groups.push(await this.#statusOf(name, snapshotIn(reply)));
    }
    return groups;
  }

  async jobs(group: string, states: readonly JobState[] = OPEN_JOB_STATES): Promise<readonly JobStatus[]> {
    checkOpenStates("Redis", group, states);
    // Jobs move from the stream to the pending entries to the dead ones. In this order, a later state replaces an
    // earlier one.
    const found = new Map<string, JobStatus>();
    if (states.includes("waiting")) {
      for await (const event of this.#unread(await this.#snapshot(group))) found.set(event.id, waitingJob(event));
    }
    for await (const job of this.#pending(group, "-", "+")) found.set(job.id, job);
    if (states.includes("dead")) {
      for await (const job of this.#dead(group)) found.set(job.id, job);
    }
    return [...found.values()].filter(({ state }) => states.includes(state)).sort(compareJobs);
  }

  async job(group: string, id: string): Promise<JobDetails | undefined> {
    const { filters, position, cancelled } = await this.#snapshot(group);
    if (!isEventId(id)) return undefined;
    for await (const job of this.#pending(group, id, id)) return { ...job, attempts: [] };
    for await (const job of this.#dead(group, id)) return { ...job, attempts: [] };
    const event = await this.#event(id);
    if (event !== undefined && !compileFilters(filters)(event.topic)) return undefined;
    if (!isAfterId(id, position) || cancelled.has(id)) throw finishedJob("Redis", group, id);
    return event && { ...waitingJob(event), attempts: [] };
  }

  async payload(group: string, id: string): Promise<Uint8Array | undefined> {
    return await this.job(group, id) && (await this.#event(id))?.payload;
  }

  cancel(group: string, ids: readonly string[]): Promise<number> {
    return this.#change(group, REMOVE, ids, { isCancelling: true });
  }

  async pause(group: string): Promise<void> {
    await this.#run(group, PAUSE, { isPaused: true });
  }

  async resume(group: string): Promise<void> {
    await this.#run(group, PAUSE, { isPaused: false });
  }

  async retry(group: string, ids?: readonly string[]): Promise<number> {
    return await this.#change(group, RETRY, ids ?? await this.#deadIds(group));
  }

  async drop(group: string, ids?: readonly string[]): Promise<number> {
    return await this.#change(group, REMOVE, ids ?? await this.#deadIds(group));
  }

  async delete(group: string): Promise<void> {
    const workers = Number(await this.#run(group, DELETE));
    if (workers > 0) throw groupInUse(group, workers);
  }

  async #statusOf(name: string, snapshot: Snapshot): Promise<GroupStatus> {
    const { filters, order, limit, paused, workers, done } = snapshot;
    const { running, retrying, dead } = snapshot.jobs;
    let { oldest, jobs: { waiting } } = snapshot;
    for await (const { id } of this.#unread(snapshot)) {
      waiting++;
      oldest ??= id;
    }
    return {
      name,
      filters,
      order,
      ...limit === undefined ? {} : { limit },
      paused,
      workers,
      jobs: { waiting, running, retrying, dead },
      done,
      ...oldest === undefined ? {} : { oldest: timeOfId(oldest) },
    };
  }

  async #snapshot(group: string): Promise<Snapshot> {
    return snapshotIn(await this.#run(group, STATUS));
  }

  /** Reads the events that the group has yet to read. The lag of a consumer group would count other topics, too. */
  async *#unread({ filters, position, cancelled }: Snapshot): AsyncGenerator<BusEvent> {
    const options = { from: { after: position }, until: "now", onGap() {}, onUnreadable() {} } as const;
    for await (const event of this.#bus.subscribe(filters, options)) if (!cancelled.has(event.id)) yield event;
  }

  /** Reads the pending jobs in a range of ids. */
  async *#pending(group: string, from: string, to: string): AsyncGenerator<JobStatus> {
    for (;;) {
      const page = itemsOf(await this.#run(group, PENDING, { from, to }));
      const jobs = page.map((text) => statusOf(JSON.parse(textOf(text))));
      yield* jobs;
      if (jobs.length < PAGE) return;
      from = `(${jobs[PAGE - 1].id}`;
    }
  }

  /** Reads the dead jobs, or one of them. While the server resizes their hash, it may return a job twice. */
  async *#dead(group: string, id?: string): AsyncGenerator<JobStatus> {
    let cursor = "0";
    do {
      const [next, page] = itemsOf(await this.#run(group, DEAD, { cursor, id }));
      cursor = textOf(next);
      const texts = itemsOf(page).map(textOf);
      for (let at = 0; at < texts.length; at += 2) {
        yield statusOf({ ...JSON.parse(texts[at + 1]), id: texts[at], state: "dead" });
      }
    } while (cursor !== "0");
  }

  async #deadIds(group: string): Promise<string[]> {
    return await Array.fromAsync(this.#dead(group), ({ id }) => id);
  }

  async #event(id: string): Promise<BusEvent | undefined> {
    return entriesIn(await this.#send(["XRANGE", this.#bus.keys.stream, id, id]))[0]?.event;
  }

  /** Runs a script on jobs, the oldest first. Returns the number of jobs that it has changed. */
  async #change(group: string, script: string, given: readonly string[], request: object = {}): Promise<number> {
    const ids = [...new Set(given)].filter(isEventId).sort((one, other) => isAfterId(one, other) ? 1 : -1);
    let count = 0;
    // Also without ids, the script finds out whether the group exists.
    do {
      count += Number(await this.#run(group, script, { ...request, ids: ids.splice(0, PAGE) }));
    } while (ids.length > 0);
    return count;
  }

  async #run(group: string, script: string, request: object = {}): Promise<Reply> {
    const reply = await this.#send(scriptCommand(this.#bus.keys, group, script, request));
    if (reply === null) throw missingGroup(group);
    return reply;
  }

  async #send(command: readonly Argument[]): Promise<Reply> {
    await this.#bus.connect();
    return await this.#bus.server.request((connection) => connection.send(command));
  }
}

function snapshotIn(reply: Reply): Snapshot {
  const [status, cancelled] = itemsOf(reply);
  return { ...JSON.parse(textOf(status)), cancelled: new Set(itemsOf(cancelled).map(textOf)) };
}

function waitingJob({ id, time, topic }: BusEvent): JobStatus {
  return { id, time, topic, state: "waiting", failures: 0 };
}

function statusOf({ id, topic, state, failures, consumer, since, due, reason }: ListedJob): JobStatus {
  return {
    id,
    time: timeOfId(id),
    topic,
    state,
    failures,
    ...consumer === undefined ? {} : { worker: workerOf(consumer) },
    ...since === undefined ? {} : { since: timeAt(since) },
    ...due === undefined ? {} : { due: timeAt(due) },
    ...reason ? { reason } : {},
  };
}
