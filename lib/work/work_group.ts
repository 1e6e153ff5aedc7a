/**
 * One work group in one process. It gives jobs to its workers and records their answers.
 *
 * The workers of all processes share the state of the group, which one process at a time may change. So each process
 * collects the requests and answers of its workers, and changes the state once for all of them.
 *
 * @module
 */
import { BusError, checkGroupFilters } from "../bus/errors.ts";
import type { EventParts } from "../bus/event/event.ts";
import type { Timer } from "../bus/event/time.ts";
import { Job, type JobAnswer } from "../bus/job.ts";
import { type Jobs, MAX_WORKER_NAME, type WorkOptions } from "../bus/work.ts";
import { isTurnOver, yieldToEventLoop } from "../internal/async/event_loop.ts";
import { waitAtMost } from "../internal/async/timers.ts";
import { isOutOfFiles } from "../internal/errors.ts";
import { recordAnswer } from "./answers.ts";
import { GroupLeader } from "./group_leader.ts";
import type { GroupState, JobEntry } from "./group_state.ts";
import type { GroupStore } from "./group_store.ts";
import { WorkerJobs } from "./worker_jobs.ts";

/** Time between two looks at a group that another process is creating, in milliseconds. */
const BEGIN_MS = 10;

/**
 * Maximum time until a look at delayed jobs, in milliseconds: the clocks of machines differ, and the system's clock may
 * be set.
 */
const MAX_DELAY_MS = 60_000;

/**
 * Maximum time to give back the jobs of a worker that leaves, in milliseconds. A full disk may prevent it for longer.
 */
const LEAVE_MS = 5000;

/** Time until another attempt if an event could not be read because of too many open files, in milliseconds. */
const RETRY_MS = 1000;

/** A worker of this process. */
interface Worker {
  /** Its number in the group; 0 until it has joined. */
  number: number;
  readonly options: WorkOptions;
  readonly jobs: WorkerJobs;
}

/** A change that waits for its turn. */
interface Change {
  apply(state: GroupState): void;
  resolve(): void;
  reject(error: unknown): void;
}

/** A job that a worker of this process has taken. */
interface Taken {
  readonly worker: Worker;
  readonly number: number;
  readonly entry: Readonly<JobEntry>;
}

/** One work group in this process. */
export class WorkGroup {
  readonly #name: string;
  readonly #store: GroupStore;
  readonly #onEmpty: () => void;
  readonly #workers = new Set<Worker>();
  /** The workers that answer in the present change. */
  readonly #answering = new Set<Worker>();
  /** Number of workers that are giving back their jobs. */
  #leaving = 0;
  readonly #changes: Change[] = [];
  #isChanging = false;
  #isLooking = false;
  readonly #leader: GroupLeader;
  #due: Timer | undefined;

  /**
   * @param name name of the group
   * @param store its state
   * @param onEmpty is called when the last worker has left, before the store is closed
   */
  constructor(name: string, store: GroupStore, onEmpty: () => void) {
    this.#name = name;
    this.#store = store;
    this.#onEmpty = onEmpty;
    this.#leader = new GroupLeader(store, {
      name,
      options: () => [...this.#workers][0]?.options,
      change: (change) => this.#change(change),
      looked: (state) => this.#lookedAt(state),
      failed: (error) => this.fail(error),
    });
  }

  /**
   * Adds a worker.
   *
   * @param filters the events of the group; `undefined` stands for those that it has, and for all events if it is new
   * @param options options of the worker
   */
  join(filters: readonly string[] | undefined, options: WorkOptions): Jobs {
    const worker: Worker = {
      number: 0,
      options,
      jobs: new WorkerJobs({
        joined: Promise.resolve().then(() => this.#join(worker, filters)),
        wanted: () => this.look(),
        leave: () => this.#leave(worker),
      }, options.signal),
    };
    this.#workers.add(worker);
    return worker.jobs;
  }

  /** Takes jobs for the workers that wait, if there are some. Call it when other processes may have added jobs. */
  async look(): Promise<void> {
    if (this.#isChanging || this.#isLooking || !this.#isWaiting) return;
    this.#isLooking = true;
    try {
      const state = await this.#store.refresh();
      // A change that has begun meanwhile takes jobs, too. The last worker may have left.
      if (this.#isChanging || !this.#isWaiting) return;
      if (state.firstReady(Date.now()) === undefined) this.#awaitDue(state);
      else this.#changeAll();
    } catch (error) {
      // Timers and watches call this: no caller could handle the error.
      this.fail(error);
    } finally {
      this.#isLooking = false;
    }
  }

  /** Cancels each worker. */
  async close(): Promise<void> {
    await Promise.all(Array.from(this.#workers, ({ jobs }) => jobs.return()));
  }

  /**
   * Ends each worker with an error. If this process has too many open files, they wait: it soon looks at the group
   * again.
   */
  fail(error: unknown): void {
    if (isOutOfFiles(error)) return;
    for (const { jobs } of this.#workers) jobs.fail(error);
  }

  get #isWaiting(): boolean {
    for (const { number, jobs } of this.#workers) if (number > 0 && jobs.wanted > 0) return true;
    return false;
  }

  async #join(worker: Worker, filters: readonly string[] | undefined): Promise<void> {
    // A worker that is cancelled before or after the next change is removed by #leave.
    if (!this.#workers.has(worker)) return;
    const { order = "none", worker: name = "" } = worker.options;
    worker.number = await this.#change((state) => {
      if (state.definition === undefined) {
        state.record(["group", { filters: filters ?? [">"], order }, state.nextJob, state.nextWorker, state.done]);
      } else this.#checkDefinition(state.definition, filters, worker.options);
      const number = state.nextWorker;
      state.record(["join", number, name.slice(0, MAX_WORKER_NAME), this.#store.key]);
      return number;
    });
    if (!this.#workers.has(worker)) return;
    await this.#leader.begin();
    // Another process may have created the group, and have yet to find out where it begins.
    while (this.#workers.has(worker) && (await this.#store.refresh()).position === "") {
      await new Promise((resolve) => setTimeout(resolve, BEGIN_MS));
    }
    this.look();
  }

  #checkDefinition(
    known: NonNullable<GroupState["definition"]>,
    filters: readonly string[] | undefined,
    { order }: WorkOptions,
  ): void {
    checkGroupFilters(this.#name, filters, known.filters);
    if (order !== undefined && order !== known.order) {
      throw new BusError(
        `cannot work on the group ${this.#name} with the order "${order}": the group has "${known.order}"; use another group`,
      );
    }
  }

  async #leave(worker: Worker): Promise<void> {
    this.#workers.delete(worker);
    this.#leaving++;
    try {
      await waitAtMost(LEAVE_MS, this.#remove(worker));
    } finally {
      this.#leaving--;
      await this.#closeIfEmpty();
    }
  }

  /**
   * Closes the store after the last worker. If this worker could not give back its jobs, others get them, as if its
   * process had vanished.
   */
  async #closeIfEmpty(): Promise<void> {
    // Other workers may have joined meanwhile, or leave at the same time.
    if (this.#workers.size > 0 || this.#leaving > 0) return;
    clearTimeout(this.#due);
    this.#due = undefined;
    this.#onEmpty();
    await this.#store.close();
  }

  /** Gives back the jobs of a worker and removes it from the group. */
  async #remove(worker: Worker): Promise<void> {
    // It may still be joining, so wait for that. If that fails, the worker has already received the error.
    if (worker.number === 0) await this.#change(() => {}).catch(() => {});
    if (this.#workers.size === 0) await this.#leader.end();
    const { number } = worker;
    if (number === 0) return;
    await this.#change((state) => {
      for (const job of [...state.workers.get(number)?.jobs ?? []]) {
        const { failures = 0, reason = "" } = state.jobs.get(job) ?? {};
        state.record(["wait", job, failures, 0, reason]);
      }
      state.record(["leave", number]);
      if (this.#workers.size === 0 && state.feeder === this.#store.key) state.record(["feed", "", state.position]);
    });
    this.#store.wake();
  }

  /** Ends the workers that have lost their place in the group, then takes jobs for the others. */
  #lookedAt({ workers }: GroupState): void {
    for (const { number, jobs } of this.#workers) {
      if (number === 0 || workers.has(number)) continue;
      jobs.fail(
        new BusError(
          `this worker of the group ${this.#name} did not respond for too long: other workers have its jobs`,
        ),
      );
    }
    this.look();
  }

  // Changes of the state.

  /** Changes the state together with the other changes that wait. */
  #change<Result>(apply: (state: GroupState) => Result): Promise<Result> {
    return new Promise((resolve, reject) => {
      let result: Result;
      this.#changes.push({
        apply: (state) => {
          result = apply(state);
        },
        resolve: () => resolve(result),
        reject,
      });
      if (!this.#isChanging) this.#changeAll();
    });
  }

  async #changeAll(): Promise<void> {
    this.#isChanging = true;
    // Calls in the same turn share the change.
    await undefined;
    do {
      let changes: readonly Change[] = [];
      try {
        const { refused, taken } = await this.#store.change((state) => {
          // Changes that have come while this one waited for its turn are stored with it.
          changes = [...changes, ...this.#changes.splice(0)];
          return this.#apply(changes, state);
        });
        for (const job of taken) {
          // A thousand workers may wait, and it takes 5 ms to read 10 MiB.
          if (isTurnOver()) await yieldToEventLoop();
          this.#deliver(job);
        }
        for (const change of changes) {
          if (refused.has(change)) change.reject(refused.get(change));
          else change.resolve();
        }
      } catch (error) {
        // The store may have failed before it took the changes.
        if (changes.length === 0) changes = this.#changes.splice(0);
        for (const change of changes) change.reject(error);
        if (this.#isWaiting) this.fail(error);
      }
    } while (this.#changes.length > 0);
    this.#isChanging = false;
    this.look();
  }

  /** Applies the changes, then takes jobs for the workers that wait. */
  #apply(changes: readonly Change[], state: GroupState): { refused: Map<Change, unknown>; taken: readonly Taken[] } {
    const refused = new Map<Change, unknown>();
    for (const change of changes) {
      try {
        change.apply(state);
      } catch (error) {
        // Such an error comes before the first record, so the other changes can be stored.
        if (!(error instanceof BusError)) throw error;
        refused.set(change, error);
      }
    }
    const taken = this.#take(state);
    this.#answering.clear();
    return { refused, taken };
  }

  #take(state: GroupState): readonly Taken[] {
    const now = Date.now();
    const taken: Taken[] = [];
    for (const worker of this.#workers) {
      const { wanted, isSteady } = worker.jobs;
      const count = isSteady && this.#answering.has(worker) ? 1 : wanted;
      for (let rest = state.workers.has(worker.number) ? count : 0; rest > 0; rest--) {
        const number = state.firstReady(now);
        const entry = number === undefined ? undefined : state.jobs.get(number);
        if (number === undefined || entry === undefined) return taken;
        state.record(["take", worker.number, now, number]);
        taken.push({ worker, number, entry });
      }
    }
    return taken;
  }

  #awaitDue({ nextDue }: GroupState): void {
    clearTimeout(this.#due);
    const wait = nextDue - Date.now();
    if (wait < Infinity) this.#due = setTimeout(() => this.look(), Math.min(MAX_DELAY_MS, Math.max(1, wait)));
  }

  // Jobs.

  #deliver({ worker, number, entry }: Taken): void {
    const answer = async (answer: JobAnswer) => {
      await this.#change((state) => this.#answer(state, worker, number, answer));
      worker.jobs.answered();
    };
    if (!this.#workers.has(worker)) return;
    let event: EventParts;
    try {
      event = this.#store.read(entry.id);
    } catch (error) {
      if (!(error instanceof BusError)) return worker.jobs.fail(error);
      // Unless this process has too many open files, another attempt would fail, too. The worker waits for another job.
      const result: JobAnswer = isOutOfFiles(error)
        ? { type: "release", delayMs: RETRY_MS }
        : { type: "fail", reason: error.message };
      answer(result).catch((error) => worker.jobs.fail(error));
      return;
    }
    worker.jobs.deliver(
      new Job(event, {
        group: this.#name,
        attempt: entry.failures + 1,
        signal: worker.jobs.signal,
        answer,
        extend: () => Promise.resolve(),
      }),
    );
  }

  #answer(state: GroupState, worker: Worker, number: number, answer: JobAnswer): void {
    if (state.jobs.get(number)?.worker !== worker.number) {
      throw new BusError(
        `cannot answer a job of the group ${this.#name} with "${answer.type}": the job is not this worker's any more`,
      );
    }
    this.#answering.add(worker);
    // The worker may never be able to handle this job. So the other workers come first from now on.
    if (answer.type === "release" && this.#workers.delete(worker)) this.#workers.add(worker);
    recordAnswer(this.#store, state, number, { answer, options: worker.options });
  }
}
