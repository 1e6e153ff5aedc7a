/**
 * The claim against a model: random events, answers, actions of an operator and rollbacks, under each rule for lanes.
 * Each job that a worker gets must be free to run, and have the highest priority among those of its filter that are.
 * Two groups share the events, and a third one comes and goes, so that each must leave the others alone.
 */
import assert from "node:assert/strict";
import { type Jobs, type RawJob, SqliteBus } from "../../../../lib/backends/mod.ts";
import type { RawWorkOptions } from "../../../../lib/core/work/work.ts";
import { randomNumbers } from "../../../support/random.ts";
import { awaitReady, takeJob } from "../../../support/reading.ts";
import { chooseCases } from "../../../support/slow_cases.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { createSqliteError } from "../watched_disk.ts";
import { beforeEachCommit } from "./commits.ts";

const HOUR_MS = 3_600_000;
const STEPS = 320;
const GROUPS = ["g", "twin"];
const PRIORITIES = [-1, 0, 0, 0, 1, 95];

/** The priority of the events that show that no other job may run. */
const FILLER_PRIORITY = -100;

/** Number of events that put the next ones beyond a page of the backlog. */
const PAGE_SIZE = 256;

interface ModelJob {
  readonly group: string;
  readonly id: string;
  readonly topic: string;
  readonly priority: number;
  readonly lane: string;
  /** When the job may begin. */
  due: number;
  /** When the last attempt will have stopped. */
  stopped: number;
  attempt?: RawJob;
}

/** Two groups on a bus, beside the jobs that they should have. */
class Model {
  now = Date.now();
  readonly #bus: SqliteBus;
  readonly #rules: RawWorkOptions;
  readonly #random: (limit: number) => number;
  /** The unfinished jobs, in their order. */
  #open: ModelJob[] = [];
  #fillers = 0;

  constructor(bus: SqliteBus, rules: RawWorkOptions, random: (limit: number) => number) {
    this.#bus = bus;
    this.#rules = rules;
    this.#random = random;
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.#random(items.length)];
  }

  async publish(): Promise<void> {
    const [type, customer, priority] = [this.pick(["a", "b"]), this.pick(["ann", "bob", "cy"]), this.pick(PRIORITIES)];
    const topic = `${type}:${customer}`;
    const { id } = await this.#bus.publish(topic, "", { priority });
    const lane = this.#rules.order === "topic" ? topic : customer;
    for (const group of GROUPS) this.#open.push({ group, id, topic, priority, lane, due: 0, stopped: 0 });
  }

  async publishFillers(type: string, length: number): Promise<void> {
    const options = { priority: FILLER_PRIORITY };
    const topics = Array.from({ length }, () => `${type}:filler${this.#fillers++}`);
    await this.#bus.publishBatch(topics.map((topic) => ({ topic, payload: "", options })));
  }

  /** Takes some jobs in one claim. The worker's topics begin with a prefix. */
  async take(group: string, worker: Jobs, prefix: string): Promise<void> {
    const length = this.pick([1, 1, 3]);
    await this.publishFillers(prefix || "b", length);
    const attempts = await Promise.all(Array.from({ length }, () => takeJob(worker)));
    for (const attempt of attempts) {
      const free = this.#open.filter((job) => job.group === group && job.topic.startsWith(prefix) && this.#isFree(job));
      const job = free.find(({ id }) => id === attempt.id);
      assert(job !== undefined || attempt.topic.includes("filler"), `a job of ${attempt.topic} may not run`);
      const best = Math.max(FILLER_PRIORITY, ...free.map(({ priority }) => priority));
      assert.equal(job?.priority ?? FILLER_PRIORITY, best);
      if (job === undefined) await attempt.ack();
      else Object.assign(job, { attempt, due: Infinity, stopped: Infinity });
    }
  }

  #isFree(job: ModelJob): boolean {
    const { order, limitPerId } = this.#rules;
    const lane = this.#open.filter(({ group, lane }) => group === job.group && lane === job.lane);
    if (job.due > this.now) return false;
    if (order !== undefined) return lane[0] === job;
    return lane.filter(({ stopped }) => stopped > this.now).length < (limitPerId ?? Infinity);
  }

  async answer(): Promise<void> {
    const running = this.#open.filter(({ attempt }) => attempt !== undefined);
    if (running.length === 0) return;
    const job = this.pick(running);
    const type = this.pick(["done", "done", "fail", "retry", "release", "abandon"] as const);
    const delayMs = type === "abandon" ? HOUR_MS : this.pick([0, HOUR_MS]);
    await job.attempt?.perform({ type, delayMs });
    Object.assign(job, { attempt: undefined, due: this.now + delayMs });
    job.stopped = type === "abandon" ? job.due : 0;
    if (type === "done" || type === "fail") this.#end(job);
  }

  /** Cancels or drops a job that does not run. */
  async remove(): Promise<void> {
    const idle = this.#open.filter(({ stopped }) => stopped <= this.now);
    if (idle.length === 0) return;
    const job = this.pick(idle);
    assert.equal(await this.#bus.groups[this.pick(["cancel", "drop"] as const)](job.group, [job.id]), 1);
    this.#end(job);
  }

  /** Lets a job run at once that waits for its next attempt. */
  async retry(): Promise<void> {
    const retrying = this.#open.filter(({ due, attempt }) => due > this.now && attempt === undefined);
    if (retrying.length === 0) return;
    const job = this.pick(retrying);
    assert.equal(await this.#bus.groups.retry(job.group, [job.id]), 1);
    Object.assign(job, { due: 0, stopped: 0 });
  }

  /** Takes a third group through each kind of lane, and deletes it. */
  async runThirdGroup(): Promise<void> {
    const finishJob = async (filters: string[], options: RawWorkOptions = {}) => {
      await using jobs = await awaitReady(this.#bus.work("third", filters, options));
      await this.#bus.publish("c:ann", "", { priority: 99 });
      await (await takeJob(jobs)).ack();
    };
    await finishJob(["a:*", "c:*"], { coalesce: true, history: 0 });
    await finishJob(["c:*"], { order: "none", limitPerId: 1 });
    this.now += HOUR_MS;
    await finishJob(["a:*", "c:*"]);
    await this.#bus.groups.removeFilter("third", "a:*");
    await this.#bus.groups.delete("third");
  }

  #end(job: ModelJob): void {
    this.#open = this.#open.filter((other) => other !== job);
  }
}

async function runModel(rules: RawWorkOptions, seed: number): Promise<void> {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`, { sync: false });
  // The second bus stands for another process.
  await using other = new SqliteBus(`${directory.path}/bus`, { sync: false });
  const model = new Model(bus, rules, randomNumbers(seed));
  const { now } = Date;
  using _clock = { [Symbol.dispose]: () => void (Date.now = now) };
  Date.now = () => model.now;
  // Without a history, only the group's record of forgotten jobs keeps them from running again.
  const options = { ...rules, history: 0, retries: Infinity, backoffMs: [0, 0], graceMs: HOUR_MS } as const;
  await using workers = new AsyncDisposableStack();
  const takes: (() => Promise<void>)[] = [];
  for (const group of GROUPS) {
    const all = workers.use(await awaitReady(bus.work(group, ["Shared", "a:*", "b:*"], options)));
    takes.push(() => model.take(group, all, ""));
    for (const type of ["a", "b"]) {
      const subset = workers.use(await awaitReady(other.work(group, ["Shared", `${type}:*`], options)));
      takes.push(() => model.take(group, subset, type));
    }
  }
  let commits = 0;
  using _rollbacks = beforeEachCommit(() => {
    if (++commits % 17 === 0) throw createSqliteError("locked");
  });
  const publish = () => model.publish();
  const answer = () => model.answer();
  const steps = [
    ...[publish, publish, publish, publish, answer, answer, answer, answer, answer],
    ...takes,
    () => model.pick([true, false]) ? model.remove() : model.retry(),
    () => model.now += model.pick([1, HOUR_MS]),
  ];
  for (let step = 1; step <= STEPS; step++) {
    if (step % 100 === 0) await model.publishFillers("b", PAGE_SIZE);
    if (step % 120 === 0) await model.runThirdGroup();
    await model.pick(steps)();
  }
}

function testModel(rules: RawWorkOptions): () => Promise<void> {
  return async () => {
    for (const seed of chooseCases({ quick: [11], slow: [12] })) {
      await runModel(rules, seed).catch((cause) => {
        throw new Error(`the seed ${seed} fails`, { cause });
      });
    }
  };
}

Deno.test("a claim takes each job once, the highest priority first", testModel({}));
Deno.test("a claim keeps the order of each topic", testModel({ order: "topic" }));
Deno.test("a claim keeps the order of each id", testModel({ order: "id" }));
Deno.test("a claim fills the slots of each id, and no more", testModel({ limitPerId: 2 }));
