/**
 * The work groups of a bus for an operator: counts, jobs, and actions on them.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../internal/async/event_loop.ts";
import { groupInUse, missingGroup } from "../bus/errors.ts";
import { timeAt } from "../bus/event/time.ts";
import { compareJobs, type GroupStatus, type JobState, type JobStatus, type WorkGroups } from "../bus/work.ts";
import type { GroupRecord, GroupState, JobEntry } from "./group_state.ts";
import type { GroupStore } from "./group_store.ts";

/** Opens and lists the groups of a bus. */
export interface GroupDirectory {
  /** Returns the names of the groups, in order. */
  names(): readonly string[];
  /** Whether there is a group with this name. */
  has(name: string): boolean;
  /** Opens a group without adding a worker. The caller closes it. */
  open(name: string): Promise<GroupStore>;
  /** Deletes a group that has no workers. */
  remove(name: string): Promise<void>;
}

/**
 * Maximum number of dead jobs that one change tries again or drops. A directory has a file for each, and no process can
 * change the group meanwhile.
 */
const MOST_CHANGED = 100;

/** The groups of one bus. */
export class StoredGroups implements WorkGroups {
  readonly #directory: GroupDirectory;

  /** @param directory opens and lists the groups */
  constructor(directory: GroupDirectory) {
    this.#directory = directory;
  }

  // deno-lint-ignore require-await -- so that an error becomes a rejection
  async names(): Promise<readonly string[]> {
    return this.#directory.names();
  }

  async list(): Promise<readonly GroupStatus[]> {
    const groups: GroupStatus[] = [];
    for (const name of this.#directory.names()) {
      // A bus can have thousands of groups.
      if (isTurnOver()) await yieldToEventLoop();
      try {
        groups.push(await this.#with(name, (store) => statusOf(name, store)));
      } catch (error) {
        // An operator may have deleted the group meanwhile.
        if (this.#directory.has(name)) throw error;
      }
    }
    return groups;
  }

  jobs(group: string, states?: readonly JobState[]): Promise<readonly JobStatus[]> {
    const isWanted = (state: JobState) => states?.includes(state) ?? true;
    return this.#with(group, async (store) => (await jobsOf(store, isWanted)).sort(compareJobs));
  }

  retry(group: string, given?: readonly string[]): Promise<number> {
    const ids = given && new Set(given);
    return this.#with(group, async (store) => {
      const dead = await changeDead(store, ids, (state, id) => state.record(["add", [id]]));
      const isDelayed = ({ failures, due }: Readonly<JobEntry>) => failures > 0 || due > 0;
      const delayed = await changeFree(store, ids, isDelayed, (job) => ["wait", job, 0, 0, ""]);
      store.wake();
      return dead + delayed;
    });
  }

  drop(group: string, given?: readonly string[]): Promise<number> {
    const ids = given && new Set(given);
    return this.#with(group, async (store) => {
      return await changeDead(store, ids, () => {}) + await changeFree(store, ids, () => true, (job) => ["drop", job]);
    });
  }

  async delete(group: string): Promise<void> {
    const keysIn = async (store: GroupStore) => Array.from((await store.refresh()).workers.values(), ({ key }) => key);
    // A group whose workers were killed still lists them. On a server, it takes seconds to find out that one is gone.
    const gone = new Set<string>();
    await this.#with(group, async (store) => {
      await Promise.all(Array.from(new Set(await keysIn(store)), async (key) => {
        if (await store.presenceOf(key) === "gone") gone.add(key);
      }));
    });
    // Read the group anew, since a supervisor may have started another worker meanwhile.
    await this.#with(group, async (store) => {
      const count = (await keysIn(store)).filter((key) => !gone.has(key)).length;
      if (count > 0) throw groupInUse(group, count);
      await this.#directory.remove(group);
    });
  }

  async #with<Result>(group: string, action: (store: GroupStore) => Result | Promise<Result>): Promise<Result> {
    if (!this.#directory.has(group)) throw missingGroup(group);
    const store = await this.#directory.open(group);
    try {
      return await action(store);
    } catch (error) {
      // Another operator may have deleted the group meanwhile.
      throw this.#directory.has(group) ? error : missingGroup(group);
    } finally {
      await store.close();
    }
  }
}

/**
 * Takes jobs from the dead ones.
 *
 * @param store the group
 * @param ids of the jobs; `undefined` stands for all dead ones
 * @param onEach is called for each job, within a change
 * @returns the number of jobs
 */
async function changeDead(
  store: GroupStore,
  ids: ReadonlySet<string> | undefined,
  onEach: (state: GroupState, id: string) => void,
): Promise<number> {
  const dead = ids === undefined ? await store.deadIds() : [...ids];
  let count = 0;
  for (let at = 0; at < dead.length; at += MOST_CHANGED) {
    if (isTurnOver()) await yieldToEventLoop();
    // Others may not be dead, or another operator may have retried or dropped them meanwhile.
    count += await store.changeDead(dead.slice(at, at + MOST_CHANGED), (state, still) => {
      for (const id of still) {
        onEach(state, id);
        store.forget(id);
      }
      return still.length;
    });
  }
  return count;
}

/**
 * Changes jobs that no worker has, besides the dead ones.
 *
 * @param store the group
 * @param ids of the jobs; `undefined` stands for none
 * @param isWanted selects some of them
 * @param record returns the record of the change
 * @returns the number of changed jobs
 */
async function changeFree(
  store: GroupStore,
  ids: ReadonlySet<string> | undefined,
  isWanted: (entry: Readonly<JobEntry>) => boolean,
  record: (job: number) => GroupRecord,
): Promise<number> {
  if (ids === undefined) return 0;
  return await store.change((state) => {
    const jobs = [...state.jobs].filter(([, job]) => job.worker === undefined && ids.has(job.id) && isWanted(job));
    for (const [job] of jobs) state.record(record(job));
    return jobs.length;
  });
}

async function statusOf(name: string, store: GroupStore): Promise<GroupStatus> {
  const state = await store.refresh();
  const { filters, order } = state.definition ?? { filters: [], order: "none" };
  const waiting = await store.waiting();
  const now = Date.now();
  const jobs = { waiting: waiting.length, running: 0, retrying: 0, dead: await store.countDead() };
  let oldest = waiting[0]?.time;
  for (const entry of state.jobs.values()) {
    jobs[state.stateOf(entry, now)]++;
    const { time } = store.headOf(entry.id);
    if (oldest === undefined || time < oldest) oldest = time;
    // The next step skips jobs that are done meanwhile.
    if (isTurnOver()) await yieldToEventLoop();
  }
  return {
    name,
    filters,
    order,
    workers: state.workers.size,
    jobs,
    done: state.done,
    ...oldest === undefined ? {} : { oldest },
  };
}

async function jobsOf(store: GroupStore, isWanted: (state: JobState) => boolean): Promise<JobStatus[]> {
  const state = await store.refresh();
  const now = Date.now();
  const jobs: JobStatus[] = [];
  for (const entry of state.jobs.values()) {
    const { id, worker, failures, due, since, reason } = entry;
    const jobState = state.stateOf(entry, now);
    if (!isWanted(jobState)) continue;
    jobs.push({
      ...store.headOf(id),
      state: jobState,
      failures,
      ...worker === undefined ? {} : { worker: state.workers.get(worker)?.name ?? "", since: timeAt(since) },
      ...jobState === "retrying" ? { due: timeAt(Math.max(due, now)) } : {},
      ...reason === "" ? {} : { reason },
    });
    if (isTurnOver()) await yieldToEventLoop();
  }
  // These two take long: one reads the names of all events, the other a file for each job.
  if (isWanted("waiting")) {
    for (const head of await store.waiting()) {
      jobs.push({ ...head, state: "waiting", failures: 0 });
      if (isTurnOver()) await yieldToEventLoop();
    }
  }
  if (isWanted("dead")) {
    for await (const { id, time, topic, failures, reason, since } of store.dead()) {
      jobs.push({ id, time, topic, state: "dead", failures, since: timeAt(since), reason });
      if (isTurnOver()) await yieldToEventLoop();
    }
  }
  return jobs;
}
