/**
 * Persistent workers against a model. The test plays their programs, which answer late and out of order, print, crash
 * and hang, while it pauses, cancels, and stops or kills workers. Each failed attempt must be the fault of its job.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { createInterface } from "node:readline";
import { sleep } from "../../../../../lib/platform/async/timers.ts";
import { type Bus, type JobDetails, openBus } from "../../../../../mod.ts";
import { isRunning } from "../../../../cli/commands/working.ts";
import { until } from "../../../../support/deadline.ts";
import { end, OLLIE, Running } from "../../../../support/ollie.ts";
import { randomNumbers } from "../../../../support/random.ts";
import { callOllie } from "../../../../support/shared_process.ts";
import { BUS_KINDS, runOnBus } from "./each_bus.ts";

const STEPS = 20;
const TIMEOUT_SECONDS = 3;

/** The reason with which each kind of job fails its first and its second attempt; `undefined` for a success. */
const FAILURES = {
  good: [],
  noisy: [],
  released: [],
  flaky: ["busy"],
  bad: ["busy", "busy"],
  crashing: ["exit status 3"],
  poison: ["exit status 3", "exit status 3"],
  hanging: [`it took more than ${TIMEOUT_SECONDS} s`],
} as const satisfies Record<string, readonly string[]>;
type Kind = keyof typeof FAILURES;

const KINDS: readonly Kind[] = [...Object.keys(FAILURES) as Kind[], ...Array(4).fill(["good", "noisy"]).flat()];

interface ModelJob {
  readonly kind: Kind;
  id?: string;
  runs: number;
  /** The process that has the job open. */
  pid?: number | undefined;
  isCancelled?: boolean;
}

class Model implements AsyncDisposable {
  readonly #address: string;
  readonly #bus: Bus;
  readonly #random: (limit: number) => number;
  readonly #batchSize: number;
  readonly #server = createServer((socket) => this.#play(socket));
  /** The payload of a job is its index. */
  readonly #jobs: ModelJob[] = [];
  readonly #workers: Running[] = [];
  readonly #faults: string[] = [];
  #isPaused = false;
  #hasKilled = false;

  constructor(address: string, bus: Bus, seed: number) {
    this.#address = address;
    this.#bus = bus;
    this.#random = randomNumbers(seed);
    this.#batchSize = [1, 4, 8][Math.floor(seed / BUS_KINDS.length + seed) % 3];
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.#random(items.length)];
  }

  async addWorker(): Promise<void> {
    if (!this.#server.listening) await once(this.#server.listen(0, "127.0.0.1"), "listening");
    const { port } = this.#server.address() as AddressInfo;
    const script = `exec 3<>/dev/tcp/127.0.0.1/${port} 4<&0; { echo $$; cat <&4; echo; } >&3 & cat <&3; exit 3`;
    const options = `-g g --persistent -j ${this.pick([1, 2])} --retries 1 --backoff 1ms --timeout ${TIMEOUT_SECONDS}`;
    const batch = this.#batchSize > 1 ? ["--batch", `${this.#batchSize}`] : [];
    const worker = new Running([
      ...OLLIE,
      "work",
      ...options.split(" "),
      ...batch,
      this.#address,
      "--",
      "bash",
      "-c",
      script,
    ]);
    this.#workers.push(worker);
    assert.equal(await worker.stderr.next(), "ollie work: working on the group g");
  }

  /** Plays one process. It sends its id, the lines of its jobs, and an empty line at the end of its input. */
  #play(socket: Socket): void {
    // The worker may end the process at any time.
    socket.on("error", () => {});
    const lines = createInterface({ input: socket }).on("error", () => {});
    const answers: Promise<void>[] = [];
    let pid = 0;
    lines.on("line", (line) => {
      if (pid === 0) pid = Number(line);
      else if (line === "") Promise.all(answers).then(() => socket.end());
      else if (line.endsWith("}")) answers.push(this.#handle(JSON.parse(line), pid, socket));
    });
  }

  async #handle(
    { id, payload, attempt }: { id: string; payload: number; attempt: number },
    pid: number,
    socket: Socket,
  ) {
    const job = this.#jobs[payload];
    const faults = {
      "in a paused group": this.#isPaused,
      "twice at once": job.pid !== undefined && isRunning(job.pid) && isRunning(pid),
      "beyond its batch": this.#jobs.filter((other) => other.pid === pid).length >= this.#batchSize,
    };
    for (const [fault, isTrue] of Object.entries(faults)) if (isTrue) this.#faults.push(`${id} runs ${fault}`);
    job.pid = pid;
    const run = ++job.runs;
    // The order of the calls is not fixed, so they must not draw random numbers.
    await sleep((7 * payload + 3 * run) % 20);
    const failure: string | undefined = FAILURES[job.kind][attempt - 1];
    if (!socket.writable || failure?.startsWith("it took")) return;
    if (failure?.startsWith("exit")) return void socket.end();
    if (job.kind === "noisy") socket.write(`{"ack": "nobody"}\nnoise of ${payload}. `);
    const isReleased = job.kind === "released" && run === 1;
    const answer = failure
      ? { retry: id, reason: failure }
      : isReleased
      ? { release: id }
      : { ack: id, result: payload };
    job.pid = undefined;
    socket.write(`${JSON.stringify(answer)}\n`);
  }

  async publish(): Promise<void> {
    await Promise.all(Array.from({ length: 1 + this.#random(6) }, async () => {
      const job: ModelJob = { kind: this.pick(KINDS), runs: 0 };
      job.id = (await this.#bus.publish("n", this.#jobs.push(job) - 1)).id;
    }));
  }

  wait(): Promise<void> {
    return sleep(this.#random(100));
  }

  /** Pauses the group, lets its running jobs end, and watches it for a moment. */
  async pause(): Promise<void> {
    await this.#bus.jobs.pause("g");
    await until("the end of the running jobs", async () => (await this.#bus.jobs.list())[0].jobs.running === 0);
    this.#isPaused = true;
    await this.publish();
    await sleep(100);
    this.#isPaused = false;
    await this.#bus.jobs.resume("g");
  }

  async cancel(): Promise<void> {
    const job = this.#jobs.at(-1 - this.#random(6));
    if (job?.id !== undefined && await this.#bus.jobs.cancel("g", [job.id]) > 0) job.isCancelled = true;
  }

  async stop(): Promise<void> {
    await using worker = this.#workers.shift() ?? assert.fail();
    await end(worker);
    await this.addWorker();
  }

  async kill(): Promise<void> {
    this.#hasKilled = true;
    await this.#workers.shift()?.[Symbol.asyncDispose]();
    await this.addWorker();
  }

  /** Waits for all jobs, and compares their records with the model. */
  async check(): Promise<void> {
    const { code } = await callOllie(["jobs", "wait", "-e", "n", "-W", "100s", this.#address]);
    assert.deepEqual(this.#faults, []);
    const states = [];
    for (const [index, job] of this.#jobs.entries()) {
      const record = await this.#bus.jobs.job("g", job.id ?? "") ?? assert.fail();
      this.#checkRecord(job, index, record);
      states.push(record.state);
    }
    assert.equal(code, Number(states.some((state) => state !== "done")));
  }

  #checkRecord({ kind, isCancelled }: ModelJob, index: number, record: JobDetails): void {
    const { state, result, attempts } = record;
    const context = `${kind} ${JSON.stringify(record)}`;
    const reasons = attempts.filter(({ status }) => status === "failed").map(({ reason }) => reason);
    for (const [at, reason] of reasons.entries()) {
      if (!(this.#hasKilled && reason === "the worker vanished")) assert.equal(reason, FAILURES[kind][at], context);
    }
    if (state === "cancelled") return assert(isCancelled, context);
    assert.equal(state, reasons.length === 2 ? "dead" : "done", context);
    if (state === "dead") return;
    assert.deepEqual([result, FAILURES[kind][reasons.length]], [index, undefined], context);
    if (kind === "noisy") assert(attempts.at(-1)?.output.includes(`noise of ${index}. `), context);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const worker of this.#workers) await worker[Symbol.asyncDispose]();
    await new Promise((resolve) => this.#server.close(resolve));
  }
}

async function runModel(address: string, seed: number): Promise<void> {
  await using bus = await openBus(address);
  await using model = new Model(address, bus, seed);
  for (let count = 0; count < 2; count++) await model.addWorker();
  await model.publish();
  const common = ["publish", "publish", "publish", "wait", "wait", "cancel"] as const;
  const steps = [...common, ...common, ...common, "pause", "stop", "kill"] as const;
  for (let step = 0; step < STEPS; step++) await model[model.pick(steps)]();
  await model.check().catch((cause) => Promise.reject(new Error(`the seed ${seed} fails`, { cause })));
}

for (const [index, kind] of BUS_KINDS.entries()) {
  Deno.test(`on ${kind}, persistent commands that crash, hang and print cost only their own jobs an attempt`, async () => {
    for (let run = 0; run < Number(Deno.env.get("OLLIE_MODEL_RUNS") ?? 1); run++) {
      await runOnBus(kind, (address) => runModel(address, 1 + index + run * BUS_KINDS.length));
    }
  });
}
