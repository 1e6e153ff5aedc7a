/**
 * The life of a job against a model: random attempts, leases, answers, actions of an operator and steps of the clock.
 * Two groups share the events, and each has two workers. After each step, an operator must see what the model has.
 */
import assert from "node:assert/strict";
import { type Jobs, type RawJob, SqliteBus } from "../../../../lib/backends/mod.ts";
import type { JobOutcome, LeaseAction } from "../../../../lib/core/work/job.ts";
import { JOB_STATES, type JobState } from "../../../../lib/core/work/work.ts";
import { formatEpochMs } from "../../../../lib/platform/time/clock.ts";
import { randomNumbers } from "../../../support/random.ts";
import { awaitReady, takeJob } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const SEED = 5;
const STEPS = 900;
const GROUPS = ["g", "twin"];
const MINUTE_MS = 60_000;

/** When it leaves, a proxy releases its jobs, and another worker abandons them. */
const WORKERS = [
  { worker: "plain", retries: 1, graceMs: MINUTE_MS, backoffMs: [0, 0], proxy: false },
  { worker: "proxy", retries: 2, graceMs: 2 * MINUTE_MS, backoffMs: [0, 0], proxy: true },
] as const;

interface Worker {
  readonly group: string;
  readonly options: typeof WORKERS[number];
  jobs: Jobs;
}

interface Attempt {
  readonly job: RawJob;
  readonly worker: Worker;
  lease?: { readonly ms: number; readonly expires: number };
  /** The last request of an operator. */
  stop?: "cancel" | "restart";
}

interface ModelJob {
  readonly group: string;
  readonly id: string;
  readonly expires: number;
  state: JobState;
  failures: number;
  /** When the job may begin. */
  due: number;
  /** The worker and the status of each attempt that has ended. */
  readonly history: string[];
  attempt?: Attempt;
}

/** The groups on a bus, beside the jobs that they should have. */
class Model {
  now = Date.now();
  readonly #bus: SqliteBus;
  readonly #random = randomNumbers(SEED);
  readonly #workers: Worker[];
  #jobs: ModelJob[] = [];
  /** The jobs that an operator has dropped. They still count as done or expired. */
  readonly #dropped: ModelJob[] = [];

  constructor(bus: SqliteBus, workers: Worker[]) {
    this.#bus = bus;
    this.#workers = workers;
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.#random(items.length)];
  }

  async publish(): Promise<void> {
    const ttlMs = this.pick([undefined, undefined, 3 * MINUTE_MS]);
    const { id, time } = await this.#bus.publish("a", "", { ttlMs });
    const expires = Date.parse(time) + (ttlMs ?? Infinity);
    for (const group of GROUPS) {
      this.#jobs.push({ group, id, expires, state: "waiting", failures: 0, due: 0, history: [] });
    }
  }

  async take(): Promise<void> {
    const worker = this.pick(this.#workers);
    const free = this.#jobs.filter((job) => job.group === worker.group && this.#isDue(job));
    if (free.length === 0) return;
    const taken = await takeJob(worker.jobs);
    const job = free.find(({ id }) => id === taken.id);
    assert(job !== undefined, "the job may not run");
    assert.equal(taken.attempt, job.failures + 1);
    job.state = "running";
    job.attempt = { job: taken, worker };
    if (this.pick([true, false])) return;
    const ms = this.pick([1, 2]) * MINUTE_MS;
    await taken.perform({ type: "lease", secret: "secret", leaseMs: ms });
    job.attempt.lease = { ms, expires: this.now + ms };
  }

  #isDue({ state, due }: ModelJob): boolean {
    return (state === "waiting" || state === "retrying") && due <= this.now;
  }

  #settle({ group, id }: ModelJob, action: LeaseAction) {
    return this.#bus.groups.settle(group, { id, topic: "a", secret: "secret" }, action);
  }

  async renew(): Promise<void> {
    const job: ModelJob | undefined = this.pick(this.#jobs.filter(({ attempt }) => attempt?.lease));
    if (job?.attempt?.lease === undefined) return;
    const leaseMs = this.pick([undefined, undefined, MINUTE_MS, 3 * MINUTE_MS]);
    assert.equal(await this.#settle(job, { type: "extend", leaseMs }), job.attempt.stop ? "cancelled" : "ok");
    const ms = leaseMs ?? job.attempt.lease.ms;
    job.attempt.lease = { ms, expires: this.now + ms };
  }

  async answer(): Promise<void> {
    const job: ModelJob | undefined = this.pick(this.#jobs.filter(({ attempt }) => attempt));
    if (job?.attempt === undefined) return;
    const type = this.pick(["done", "fail", "retry", "retry", "release"] as const);
    const answer = { type, delayMs: this.pick([0, 4 * MINUTE_MS]) };
    if (job.attempt.lease) assert.equal(await this.#settle(job, answer), "ok");
    else await job.attempt.job.perform(answer);
    this.#endAttempt(job, job.attempt, type, answer.delayMs, 0);
  }

  async replaceWorker(): Promise<void> {
    const worker = this.pick(this.#workers);
    const { proxy, graceMs } = worker.options;
    await worker.jobs.return();
    worker.jobs = await awaitReady(this.#bus.work(worker.group, "a", worker.options));
    for (const job of this.#jobs) {
      if (job.attempt?.worker !== worker || job.attempt.lease) continue;
      this.#endAttempt(job, job.attempt, proxy ? "release" : "abandon", 0, graceMs);
    }
  }

  #endAttempt(job: ModelJob, attempt: Attempt, type: JobOutcome["type"], delayMs: number, graceMs: number): void {
    const { stop, worker: { options } } = attempt;
    const end = (state: JobState, status: string) => {
      Object.assign(job, { state, attempt: undefined });
      job.history.push(`${options.worker} ${status}`);
    };
    job.due = Math.max(Math.min(this.now + (stop ? 0 : delayMs), job.expires), this.now + graceMs);
    if (stop === "restart") {
      job.failures = 0;
      end("retrying", "released");
    } else if (type === "done") end("done", "done");
    else if (stop === "cancel") end("cancelled", "cancelled");
    else if (type === "release") end("retrying", "released");
    else end(++job.failures > options.retries || type === "fail" ? "dead" : "retrying", "failed");
  }

  async operate(): Promise<void> {
    const state = this.pick([...JOB_STATES, "running", "running"]);
    const job: ModelJob | undefined = this.pick(this.#jobs.filter((job) => job.state === state));
    if (job === undefined) return;
    const action = this.pick(["retry", "cancel", "drop"] as const);
    const count = await this.#bus.groups[action](job.group, [job.id]);
    assert.equal(count, Number(this.#applyAction(job, action)), `the ${action} of a job that is ${state}`);
  }

  /** Returns whether the action applies to the job. */
  #applyAction(job: ModelJob, action: "retry" | "cancel" | "drop"): boolean {
    if (action === "retry" && job.expires <= this.now) return false;
    if (job.attempt !== undefined) {
      if (action === "drop") return false;
      job.attempt.stop = action === "retry" ? "restart" : "cancel";
    } else if (action === "drop") {
      this.#jobs = this.#jobs.filter((other) => other !== job);
      this.#dropped.push(job);
    } else if (action === "cancel") {
      if (job.state !== "waiting" && job.state !== "retrying") return false;
      job.state = "cancelled";
    } else {
      if (!["retrying", "dead", "cancelled"].includes(job.state)) return false;
      Object.assign(job, { state: "waiting", failures: 0, due: 0 });
    }
    return true;
  }

  /** Ends the leases and the jobs whose time is over. */
  expire(): void {
    for (const job of this.#jobs) {
      const { attempt } = job;
      if (attempt?.lease && attempt.lease.expires <= this.now) {
        this.#endAttempt(job, attempt, "abandon", 0, attempt.worker.options.graceMs);
      }
      if (this.#isDue(job) && job.expires <= this.now) job.state = "expired";
    }
  }

  /** Compares one of the groups with the model. */
  async check(): Promise<void> {
    const { groups } = this.#bus;
    const group = this.pick(GROUPS);
    const jobs = this.#jobs.filter((job) => job.group === group);
    const expected = jobs.map((job) => this.#describe(job));
    const listed = await groups.jobs(group, JOB_STATES);
    assert.deepEqual(
      listed.map(({ id, state, failures, due, worker }) => ({ id, state, failures, due, worker })),
      expected,
    );

    const counted = [...expected, ...this.#dropped.filter((job) => job.group === group && /done|exp/.test(job.state))];
    const status = (await groups.list())[GROUPS.indexOf(group)];
    for (const [state, count] of Object.entries({ ...status.jobs, done: status.done, expired: status.expired })) {
      assert.equal(count, counted.filter((job) => job.state === state).length, `the number of ${state} jobs`);
    }
    assert.equal(status.oldest, listed.find(({ state }) => /waiting|running|retrying/.test(state))?.time);

    const leases = (await groups.workers(group)).filter(({ lease }) => lease);
    assert.deepEqual(
      leases.map(({ jobs, lease }) => `${jobs?.[0].id} ${lease?.expires}`).sort(),
      jobs.flatMap(({ id, attempt }) => attempt?.lease ? `${id} ${formatEpochMs(attempt.lease.expires)}` : []).sort(),
    );

    const job: ModelJob | undefined = this.pick(jobs);
    if (job === undefined) return;
    const ended = (await groups.job(group, job.id))?.attempts.filter(({ ended }) => ended);
    assert.deepEqual(ended?.map(({ worker, status }) => `${worker} ${status}`), job.history);
  }

  #describe(job: ModelJob) {
    const { id, failures, attempt } = job;
    const state = failures === 0 && this.#isDue(job) ? "waiting" : job.state;
    const due = state === "retrying" ? formatEpochMs(Math.max(job.due, this.now)) : undefined;
    return { id, state, failures, due, worker: attempt?.worker.options.worker };
  }
}

Deno.test("each job has the state, the times and the attempts that its own history implies", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`, { sync: false });
  const workers = GROUPS.flatMap((group) =>
    WORKERS.map((options) => ({ group, options, jobs: bus.work(group, "a", options) }))
  );
  for (const { jobs } of workers) await jobs.ready;
  const model = new Model(bus, workers);
  using _date = replaceMethod(Date, "now", () => model.now);
  // The time of an event takes its last digits from this clock. They decide in which step it expires.
  using _digits = replaceMethod(performance, "now", () => model.now);
  const steps = ["take", "take", "take", "take", "answer", "renew", "renew", "operate", "operate", "operate"] as const;
  for (let step = 0; step < STEPS; step++) {
    if (step % 25 === 0) await model.publish();
    else if (step % 31 === 0) await model.replaceWorker();
    // Each deadline is met a millisecond early, and then exactly.
    else if (step % 12 === 0) model.now += step % 24 === 0 ? 1 : MINUTE_MS - 1;
    else await model[model.pick(steps)]();
    model.expire();
    await model.check().catch((cause) => {
      throw new Error(`the step ${step} of the seed ${SEED} fails`, { cause });
    });
  }
});
