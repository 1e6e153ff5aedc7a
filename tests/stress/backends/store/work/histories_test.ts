/** Random histories of groups that coalesce or have a limit per id, with lost workers, retries and priorities. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { type Jobs, openRawBus, type RawBus } from "../../../../../lib/backends/mod.ts";
import { awaitReady, takeJob } from "../../../../../lib/conformance/support/reading.ts";
import type { RawJob } from "../../../../../lib/core/work/job.ts";
import type { GroupSettings } from "../../../../../lib/core/work/work.ts";
import { OLLIE, ollie, Running } from "../../../../support/ollie.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

const TOPICS = ["a:ann", "b:ann", "a:bob", "b:bob", "a:cy"];
const INDEX = fc.nat(1000);

const STEP = fc.oneof(
  fc.record({
    type: fc.constant("publish"),
    topic: fc.constantFrom(...TOPICS),
    priority: fc.constantFrom(0, 0, 0, 5, -5),
    count: fc.constantFrom(1, 1, 2, 5, 5, 140),
  }),
  fc.record({ type: fc.constant("join"), filter: fc.constantFrom(">", ">", "a:*", "b:*"), graceMs: fc.nat(5) }),
  fc.record({ type: fc.constantFrom("take", "take", "lose", "ack", "ack", "retry", "release"), index: INDEX }),
  fc.record({ type: fc.constant("take"), index: INDEX }),
);

type Step = typeof STEP extends fc.Arbitrary<infer Value> ? Value : never;

/** A group with its workers, and what they have seen. */
class History {
  readonly published: { readonly topic: string; readonly text: string }[] = [];
  readonly done: { readonly topic: string; readonly text: string }[] = [];
  /** The most jobs that have run at once in one lane. */
  peak = 0;
  readonly #bus: RawBus;
  readonly #settings: GroupSettings;
  readonly #workers: Jobs[] = [];
  readonly #running = new Map<RawJob, Jobs>();

  constructor(bus: RawBus, settings: GroupSettings) {
    this.#bus = bus;
    this.#settings = settings;
  }

  async perform(step: Step): Promise<void> {
    if (step.type === "publish") {
      const { topic, priority, count } = step;
      const texts = Array.from({ length: count }, (_, index) => `${this.published.length + index}`);
      for (const text of texts) this.published.push({ topic, text });
      await Promise.all(texts.map((text) => this.#bus.publish(topic, text, { priority })));
    } else if (step.type === "join") {
      this.#workers.push(await this.#join(step.filter, step.graceMs));
    } else if (step.type === "take" || step.type === "lose") {
      const worker = this.#workers.at(step.index % this.#workers.length);
      if (worker !== undefined && step.type === "lose") await this.#lose(worker);
      else worker?.next().then(({ value }) => value && this.#begin(value, worker));
    } else {
      const job = [...this.#running.keys()].at(step.index % this.#running.size);
      if (job !== undefined) await this.#answer(job, step.type);
    }
    // This change shares a commit with the claims that the step has caused.
    await this.#bus.groups?.resume("g");
  }

  /** Loses all workers. Then one finishes the jobs of a filter, although the others have no worker. */
  async finish(filter: string, type: string): Promise<void> {
    for (const worker of [...this.#workers]) await this.#lose(worker);
    await using jobs = await this.#join(filter, 0);
    const listLeft = async () =>
      (await this.#bus.groups?.jobs("g") ?? []).filter(({ topic }) => topic.startsWith(type));
    while ((await listLeft()).length > 0) await this.#answer(await takeJob(jobs), "ack");
  }

  #join(filter: string, graceMs: number): Promise<Jobs> {
    return awaitReady(
      this.#bus.work("g", filter, { ...this.#settings, graceMs, retries: Infinity, backoffMs: [1, 2] }),
    );
  }

  #begin(job: RawJob, worker: Jobs): void {
    if (!this.#workers.includes(worker)) return;
    this.#running.set(job, worker);
    const toLane = ({ topic }: RawJob) => this.#settings.coalesce ? topic : topic.split(":")[1];
    this.peak = Math.max(this.peak, [...this.#running.keys()].filter((other) => toLane(other) === toLane(job)).length);
  }

  async #answer(job: RawJob, answer: "ack" | "retry" | "release"): Promise<void> {
    this.#running.delete(job);
    if (answer === "ack") this.done.push({ topic: job.topic, text: job.text() });
    await job[answer]();
  }

  async #lose(worker: Jobs): Promise<void> {
    this.#workers.splice(this.#workers.indexOf(worker), 1);
    for (const [job, owner] of this.#running) if (owner === worker) this.#running.delete(job);
    await worker.return();
  }
}

for (const scheme of ["sqlite:", "dir:"]) {
  for (const settings of [{ coalesce: true }, { limitPerId: 1 }, { limitPerId: 2 }]) {
    Deno.test(`${scheme} no history with ${JSON.stringify(settings)} loses a job or a last edit`, async () => {
      const property = fc.asyncProperty(fc.array(STEP, { minLength: 20, maxLength: 60 }), async (steps) => {
        using directory = temporaryDirectory();
        await using bus = await openRawBus(`${scheme}${directory.path}/bus`, { sync: false });
        const history = new History(bus, settings);
        for (const step of [{ type: "join", filter: ">", graceMs: 0 } as const, ...steps]) await history.perform(step);
        await history.finish("b:*", "b");
        await history.finish(">", "");
        assert(history.peak <= (settings.limitPerId ?? 1), `${history.peak} jobs ran at once`);
        for (const topic of TOPICS) {
          const [published, done] = [history.published, history.done]
            .map((events) => events.filter((event) => event.topic === topic).map(({ text }) => Number(text)));
          if (settings.coalesce) assert.equal(done.at(-1), published.at(-1));
          else assert.deepEqual(done.toSorted((a, b) => a - b), published);
        }
      });
      await fc.assert(property, { numRuns: Number(Deno.env.get("OLLIE_MODEL_RUNS") ?? 6), endOnFailure: true });
    });
  }
}

/** Reports into the directory `$0`, since its worker may be dead. Each third first attempt fails. */
const SCRIPT = `
  exec 9>"$0/$OLLIE_TOPIC"
  flock -n -E 9 9 || { [ $? = 9 ] && echo "$OLLIE_TOPIC at-once" >>"$0/report"; exit 1; }
  number=$(cat) && echo begun || exit 1
  [ $((number % 3 + OLLIE_ATTEMPT)) != 1 ] || exit 1
  echo "$OLLIE_TOPIC $number" >>"$0/report"`;

for (const options of [["--coalesce"], ["--limit-per-id", "1"]]) {
  Deno.test(`workers with ${options[0]} that are killed lose no job and no last edit`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    await using bus = await openRawBus(`${path}/bus`);
    const args = [...options, ..."-g g -j 2 --retries 100 --backoff 1ms".split(" "), `${path}/bus`];
    args.push("--", "sh", "-c", SCRIPT, path);
    const published: string[] = [];
    const killWorkers = async (topics: readonly string[]) => {
      for (let kills = 0; kills < 6; kills++) {
        await using worker = new Running([...OLLIE, "work", ...args]);
        assert.equal(await worker.stderr.next(), "ollie work: working on the group g");
        const reading = worker.stdout.next();
        // The other worker may take all jobs of a round.
        for (let hasBegun = false; !hasBegun;) {
          for (let count = 0; count < 6; count++) {
            const topic = topics[Math.floor(Math.random() * topics.length)];
            const number = published.push(`${topic} ${published.length}`) - 1;
            await bus.publish(topic, `${number}`, { priority: number % 4 === 0 ? 5 : 0 });
          }
          const later = new Promise<boolean>((resolve) => setTimeout(resolve, 50, false));
          hasBegun = await Promise.race([reading.then(() => true), later]);
        }
        worker.signal("SIGKILL");
        await worker.status;
      }
    };
    await Promise.all([killWorkers(TOPICS.slice(0, 2)), killWorkers(TOPICS.slice(2))]);

    const { code, stderr } = await ollie(["work", "--drain", ...args]);
    assert.equal(code, 0, stderr);
    const report = Deno.readTextFileSync(`${path}/report`).split("\n");
    assert.deepEqual(report.filter((line) => line.endsWith("at-once")), []);
    if (options[0] !== "--coalesce") return assert.deepEqual(published.filter((line) => !report.includes(line)), []);
    const findLastLines = (lines: string[]) => TOPICS.map((topic) => lines.findLast((line) => line.startsWith(topic)));
    assert.deepEqual(findLastLines(report), findLastLines(published));
  });
}
