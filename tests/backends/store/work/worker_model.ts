/**
 * Workers with batches against a model: random events, ends of calls, actions of an operator, kills and steps of the
 * clock. The model checks each call of a handler, what an operator sees, and what a drain and a wait report.
 * `job_model_test.ts` has the attempts and the leases of single jobs, and `persistent_model_test.ts` the processes.
 */
import assert from "node:assert/strict";
import { HubBus, type Jobs, openRawBus, type RawBus, type RawJob } from "../../../../lib/backends/mod.ts";
import { ChosenGroup } from "../../../../lib/cli/commands/jobs/chosen_group.ts";
import { waitForJobs } from "../../../../lib/cli/commands/jobs/wait.ts";
import type { Attempts } from "../../../../lib/cli/commands/work/attempts.ts";
import { toBatchSettings } from "../../../../lib/core/work/batch_collector.ts";
import { listEarlierDeaths, readDrainStatus } from "../../../../lib/core/work/drain.ts";
import { hasEnded } from "../../../../lib/core/work/format.ts";
import type { JobAnswer } from "../../../../lib/core/work/job.ts";
import { JobWorker } from "../../../../lib/core/work/job_worker.ts";
import { JOB_STATES, type JobStatus, type RawWorkGroups, type WorkerSettings } from "../../../../lib/core/work/work.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { captureConsole } from "../../../support/console.ts";
import { until } from "../../../support/deadline.ts";
import { randomNumbers } from "../../../support/random.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const PLACES = ["mem:", "sqlite:", "dir:", "a hub"] as const;

const STEPS = 40;
const MINUTE_MS = 60_000;

const GROUP_RULES: readonly WorkerSettings[] = [{}, {}, { order: "topic" }, { limit: 3 }, { limitPerId: 2 }];

interface ModelJob {
  readonly topic: string;
  readonly due: number;
  readonly expires: number;
  /** Whether each call with this job fails. */
  isBad: boolean;
  failures: number;
  hasSucceeded: boolean;
  /** Whether an operator has cancelled the job, and whether it has ended since. */
  cancellation?: "asked" | "ended";
}

/** A call of a handler that has not returned. */
interface Call {
  readonly worker: Worker;
  readonly jobs: readonly ModelJob[];
  end(answer: JobAnswer): void;
}

interface Worker {
  readonly source: Jobs;
  readonly worker: JobWorker;
}

class Model implements AsyncDisposable {
  /** The time by which the test's clock is ahead. */
  offsetMs = 0;
  readonly #bus: RawBus;
  readonly #groups: RawWorkGroups;
  readonly #random: (limit: number) => number;
  readonly #settings: WorkerSettings & { readonly retries: number };
  /** The payload of a job is its index. */
  readonly #jobs: ModelJob[] = [];
  readonly #jobsById = new Map<string, ModelJob>();
  readonly #workers = new Set<Worker>();
  readonly #calls = new Set<Call>();
  /** The rules that calls have broken. An error in a handler would only end its worker. */
  readonly #faults: string[] = [];
  /** The locks of `ollie work`. With them, a worker that has lost its jobs may be frozen, and its calls go on. */
  readonly #attempts: Attempts | undefined;
  readonly #frozenCalls = new Set<Call>();
  readonly #keyPrefix = crypto.randomUUID().slice(0, 8);
  #isPaused = false;

  constructor(bus: RawBus, seed: number, attempts: Attempts | undefined) {
    this.#attempts = attempts;
    this.#bus = bus;
    this.#groups = bus.groups ?? assert.fail();
    this.#random = randomNumbers(seed);
    this.#settings = { ...this.pick(GROUP_RULES), retries: this.pick([0, 1]), backoffMs: [0, 0], sync: false };
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.#random(items.length)];
  }

  async addWorker(): Promise<void> {
    const source = this.#bus.work("g", "n.>", toBatchSettings(this.#settings));
    const handle = (jobs: readonly RawJob[]) => this.#handle(worker, jobs);
    const worker: Worker = {
      source,
      worker: new JobWorker(source, {
        retries: this.#settings.retries,
        concurrency: this.pick([1, 1, 2]),
        handle: async (job) => ({ answer: await handle([job]) }),
        batch: { size: this.pick([2, 4, 7]), waitMs: this.pick([0, Infinity]), handle },
      }),
    };
    this.#workers.add(worker);
    await worker.worker.ready;
  }

  async #handle(worker: Worker, raws: readonly RawJob[]): Promise<JobAnswer> {
    const calledAt = Date.now();
    const keys = raws.map((raw) => this.#keyPrefix + raw.text().padStart(4, "0"));
    const begun = this.#attempts && await this.#attempts.begin(keys, false, new AbortController().signal);
    if (typeof begun === "string") return raws.length > 1 ? { type: "retry" } : { type: "release", delayMs: MINUTE_MS };
    using _attempt = begun;
    const jobs = raws.map((raw) => this.#jobs[Number(raw.text())]);
    return await new Promise((end) => this.#beginCall({ worker, jobs, end }, calledAt));
  }

  #beginCall(call: Call, calledAt: number): void {
    const { jobs } = call;
    this.#calls.add(call);
    const running = this.#listRunning();
    const count = (isCounted: (job: ModelJob) => boolean) => running.filter(isCounted).length;
    const { order, limit, limitPerId } = this.#settings;
    for (const job of jobs) {
      const faults = {
        "in a paused group": this.#isPaused,
        "after its end": job.hasSucceeded || job.cancellation === "ended",
        "too early": calledAt < job.due,
        // A hub's client measures the remaining time on a monotonic clock, which the model does not set.
        "too late": calledAt > job.expires && !(this.#bus instanceof HubBus),
        "twice at once": count((other) => other === job) > 1,
        "beside its lost attempt": this.#frozenCalls.values().some((frozen) => frozen.jobs.includes(job)),
        "beside its topic": order === "topic" && count(({ topic }) => topic === job.topic) > 1,
        "beyond the limit": running.length > (limit ?? Infinity),
        "beyond the limit of its id": count(({ topic }) =>
          topic.at(-1) === job.topic.at(-1)
        ) > (limitPerId ?? Infinity),
        "in a batch after a failure": job.failures > 0 && jobs.length > 1,
      };
      for (const [fault, isTrue] of Object.entries(faults)) {
        if (isTrue) this.#faults.push(`the job ${this.#jobs.indexOf(job)} runs ${fault}`);
      }
    }
  }

  #listRunning(): ModelJob[] {
    return [...this.#calls].flatMap(({ jobs }) => jobs);
  }

  /** Waits until the running jobs of a listing are those of the calls, and compares that listing with the model. */
  async check(): Promise<Map<ModelJob, JobStatus>> {
    const listed = new Map<ModelJob, JobStatus>();
    let differences: object[] = [];
    await until("a listing that agrees with the calls", async () => {
      assert.deepEqual(this.#faults, []);
      listed.clear();
      for (const status of await this.#groups.jobs("g", JOB_STATES)) {
        const job = await this.#identify(status.id);
        if (job !== undefined) listed.set(job, status);
      }
      const running = new Set(this.#listRunning());
      differences = this.#jobs.filter((job) => {
        const { state, failures = 0 } = listed.get(job) ?? {};
        const isMissing = state === undefined && job.hasSucceeded;
        return isMissing || running.has(job) !== (state === "running") || failures !== job.failures;
      }).map((job) => ({ ...job, isInCall: running.has(job), listed: listed.get(job) }));
      return differences.length === 0;
    }).catch((cause) => {
      throw new Error(`the last listing differs in ${JSON.stringify(differences)}`, { cause });
    });
    for (const [job, { id, state, cancelling = false }] of listed) {
      assert.equal(state === "done", job.hasSucceeded, `${id} is ${state}`);
      assert.equal(cancelling, state === "running" && job.cancellation === "asked", `${id} is ${state}`);
      if (job.cancellation) assert.match(state, /running|done|cancelled/);
      if (state === "cancelled") job.cancellation = "ended";
      if (state === "dead") assert(job.failures > this.#settings.retries);
    }
    return listed;
  }

  /** A delayed event gets its id when it is due. `mem:` drops a payload with the end of its job. */
  async #identify(id: string): Promise<ModelJob | undefined> {
    const payload = this.#jobsById.has(id) ? undefined : await this.#groups.payload("g", id);
    if (payload !== undefined) this.#jobsById.set(id, this.#jobs[Number(new TextDecoder().decode(payload))]);
    return this.#jobsById.get(id);
  }

  async publish(): Promise<void> {
    await Promise.all(Array.from({ length: 1 + this.#random(6) }, async () => {
      const topic = `n.${this.pick(["a", "b", "c"])}:${this.pick(["x", "y"])}`;
      const kind = this.pick(["plain", "plain", "plain", "bad", "delayed", "expiring"]);
      const due = kind === "delayed" ? Date.now() + MINUTE_MS / 2 : 0;
      const ttlMs = kind === "expiring" ? 1.5 * MINUTE_MS : undefined;
      const expires = Date.now() + (ttlMs ?? Infinity);
      const job = { topic, due, expires, isBad: kind === "bad", failures: 0, hasSucceeded: false };
      const options = due ? { due: new Date(due).toISOString() } : { ttlMs };
      const { id } = await this.#bus.publish(topic, `${this.#jobs.push(job) - 1}`, options);
      if (!due) this.#jobsById.set(id, job);
    }));
  }

  endCall(call: Call | undefined = this.pick([...this.#calls])): void {
    if (call === undefined) return;
    const type = this.#random(8) === 0 ? "release" : call.jobs.some(({ isBad }) => isBad) ? "retry" : "done";
    for (const job of call.jobs) {
      if (type === "done") job.hasSucceeded = true;
      else if (type === "retry" && call.jobs.length === 1 && !job.cancellation) job.failures++;
    }
    this.#calls.delete(call);
    call.end({ type });
  }

  async pause(): Promise<void> {
    await this.#groups.pause("g");
    // A job that the group has let begin may still be on its way to its handler.
    await this.check();
    this.#isPaused = true;
  }

  async resume(): Promise<void> {
    this.#isPaused = false;
    await this.#groups.resume("g");
  }

  async cancel(): Promise<void> {
    const open = [...await this.check()].filter(([, { state }]) => !hasEnded(state));
    if (open.length === 0) return;
    const [job, { id }] = this.pick(open);
    if (await this.#groups.cancel("g", [id]) > 0) job.cancellation = "asked";
  }

  async retry(): Promise<void> {
    const ended = [...await this.check()].filter(([{ expires }, { state }]) =>
      (state === "dead" || state === "cancelled") && expires > Date.now()
    );
    if (ended.length === 0) return;
    const [job, { id }] = this.pick(ended);
    Object.assign(job, { isBad: this.pick([true, false]), failures: 0, cancellation: undefined });
    assert.equal(await this.#groups.retry("g", [id]), 1);
  }

  /** Replaces a worker that answers none of its jobs. The pause decides which of them run. */
  async kill(): Promise<void> {
    await this.pause();
    const worker = this.pick([...this.#workers]);
    const calls = [...this.#calls].filter((call) => call.worker === worker);
    for (const job of calls.flatMap(({ jobs }) => jobs)) if (!job.cancellation) job.failures++;
    await worker.source.return();
    this.#workers.delete(worker);
    for (const call of calls) {
      this.#calls.delete(call);
      this.#frozenCalls.add(call);
    }
    if (this.#attempts === undefined) this.thaw();
    await this.addWorker();
    await this.resume();
  }

  /** Ends the calls of the workers that have lost their jobs. */
  thaw(): void {
    for (const { end } of this.#frozenCalls) end({ type: "release" });
    this.#frozenCalls.clear();
  }

  /** Lets events fall due or expire, and asks whether work is left before the scheduler has noticed that. */
  async passTime(): Promise<void> {
    this.offsetMs += MINUTE_MS;
    await this.#wait();
  }

  /** Runs one poll of `ollie jobs wait`, and checks its exit status, unless that is a timeout. */
  async #wait(): Promise<number> {
    const group = new ChosenGroup(this.#groups, "g", "BUS");
    const status = await waitForJobs(() => Promise.resolve(group), {
      ids: [],
      filters: this.#jobs.some(({ due }) => due === 0) ? this.pick([[], ["n.>"]]) : [],
      timeoutMs: 0,
      bus: this.#bus,
    });
    if (status !== 124) assert.equal(status, Number(await this.#checkEnded() > 0));
    return status;
  }

  /** Checks that each job has ended whose event is due. Returns the number of those that have not succeeded. */
  async #checkEnded(): Promise<number> {
    const listed = await this.check();
    const failed = this.#jobs.filter(({ due, hasSucceeded }) => due <= Date.now() && !hasSucceeded);
    for (const job of failed) assert.match(listed.get(job)?.state ?? "unpublished", /dead|cancelled|expired/);
    return failed.length;
  }

  /** Drains the group as `ollie work --drain` does. A worker is killed while the drain begins. */
  async drain(): Promise<void> {
    await this.pause();
    const countDead = async () => (await this.#groups.jobs("g", ["dead"])).length;
    const deadBefore = await countDead();
    this.offsetMs += 2;
    const startedAt = Date.now();
    await this.kill();
    this.thaw();
    this.offsetMs += this.pick([0, MINUTE_MS]);
    const drained = { groups: this.#groups, group: "g", filters: this.pick([undefined, ["n.>"]]) };
    const earlierDeaths = await listEarlierDeaths(drained, startedAt);
    let died: (number | undefined)[] | undefined;
    const drains = Array.from(
      this.#workers,
      ({ worker }) => worker.drain(() => readDrainStatus(drained, earlierDeaths)),
    );
    Promise.all(drains).then((counts) => died = counts, (error) => this.#faults.push(`${error}`));
    await until("the end of the drain", async () => {
      assert.deepEqual(this.#faults, []);
      for (; this.#calls.size > 0; await this.check()) this.endCall();
      // A job that has met a lock waits for a minute.
      if ((await this.#groups.jobs("g", ["retrying"])).some(({ due = "" }) => Date.parse(due) > Date.now() + 1000)) {
        this.offsetMs += MINUTE_MS;
      }
      return died !== undefined;
    });
    await this.#checkEnded();
    assert.deepEqual(died, Array(drains.length).fill(await countDead() - deadBefore));
    assert.notEqual(await this.#wait(), 124);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    let isClosed = false;
    const closed = Promise.all(Array.from(this.#workers, ({ worker }) => worker.close())).finally(() =>
      isClosed = true
    );
    this.thaw();
    // A handler that waits for its locks may still begin a call.
    await until("the end of the workers", () => {
      for (const { end } of this.#calls) end({ type: "release" });
      return isClosed;
    });
    await closed;
  }
}

async function runModel(place: typeof PLACES[number], seed: number, attempts?: Attempts): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const { path } = stack.use(temporaryDirectory());
  const address = place === "mem:" ? place : `${place === "dir:" ? place : "sqlite:"}${path}/bus`;
  const store = stack.use(await openRawBus(address, place === "mem:" ? {} : { sync: false }));
  const hub = place === "a hub" ? stack.use(await serveHub(store, { port: 0, dashboard: false })) : undefined;
  const model = stack.use(new Model(hub ? stack.use(new HubBus(hub.url)) : store, seed, attempts));
  const { now } = Date;
  using _date = replaceMethod(Date, "now", () => now() + model.offsetMs);
  using _errors = captureConsole("error");
  for (let count = 0; count < 2; count++) await model.addWorker();
  const steps = [
    ...["publish", "publish", "publish", "endCall", "endCall", "endCall", "endCall", "endCall", "endCall"] as const,
    ...["pause", "resume", "resume", "cancel", "cancel", "retry", "kill", "passTime"] as const,
    ...attempts ? ["kill", "thaw"] as const : [],
  ];
  for (let step = 1; step <= STEPS; step++) {
    const name = step % (STEPS / 2) === 0 ? "drain" : model.pick(steps);
    try {
      await model[name]();
      await model.check();
    } catch (cause) {
      throw new Error(`the step ${step} (${name}) of the seed ${seed} fails`, { cause });
    }
  }
}

/**
 * Tests the model on each store and through a hub.
 *
 * @param runs the number of runs in each place, unless `OLLIE_MODEL_RUNS` asks for more
 * @param openAttempts opens the locks that keep a job from running beside its frozen worker
 */
export function testWorkerModel(runs: number, openAttempts?: (stack: AsyncDisposableStack) => Attempts): void {
  for (const [index, place] of PLACES.entries()) {
    Deno.test(`on ${place}, workers with batches obey the operator, and report what has happened`, async () => {
      await using stack = new AsyncDisposableStack();
      const attempts = openAttempts?.(stack);
      for (let run = 0; run < Number(Deno.env.get("OLLIE_MODEL_RUNS") ?? runs); run++) {
        await runModel(place, 1 + index + run * PLACES.length, attempts);
      }
    });
  }
}
