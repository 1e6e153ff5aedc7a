/** Tests of what a server must carry between a worker or an operator and the groups of its directory. */
import assert from "node:assert/strict";
import { DirectoryBus, type RawBus, type RawJob, type RawWorkGroups } from "../../../lib/backends/mod.ts";
import { isLost, JobCancelledError, MAX_OUTPUT_LENGTH } from "../../../lib/core/work/job.ts";
import { until } from "../../support/deadline.ts";
import { takeJob } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { Switchboard } from "./switchboard.ts";

/** A kind of server, and its client. */
export interface ServerKind {
  /** Its name in the names of the tests. */
  readonly name: string;
  /** Serves a bus at a free port. */
  serve(bus: RawBus): Promise<{ readonly port: number; close(): Promise<void> }>;
  /** Returns a client of the server at a port. */
  connect(port: number): RawBus & { readonly groups: RawWorkGroups };
}

/** The parts of one test. */
interface Setting {
  /** The client. */
  readonly bus: RawBus & { readonly groups: RawWorkGroups };
  /** The directory that the server serves. */
  readonly directory: DirectoryBus;
  /** The network between the client and the server. */
  readonly network: Switchboard;
  /** Stops the server. */
  stop(): Promise<void>;
}

const HOUR_MS = 3_600_000;

/** Tests the jobs that a kind of server carries. */
export function testRemoteWork(kind: ServerKind): void {
  function test(name: string, run: (setting: Setting) => Promise<void>): void {
    Deno.test(`through ${kind.name}, ${name}`, async () => {
      using temporary = temporaryDirectory();
      await using directory = new DirectoryBus(temporary.path);
      await using stack = new AsyncDisposableStack();
      const server = stack.adopt(await kind.serve(directory), (server) => server.close());
      const network = stack.use(new Switchboard(server.port));
      const bus = stack.use(kind.connect(network.port));
      await run({ bus, directory, network, stop: () => server.close() });
    });
  }

  test("a finished job has its headers, its payload, and each attempt with its output", async ({ bus }) => {
    const payload = Uint8Array.of(0, 255, 10);
    const headers = { "x-github-event": "push" };
    const { id } = await bus.publish("a:b&c+d", payload, { headers });
    await using jobs = bus.work("g", ">", { worker: "w", backoffMs: [1, 1] });
    const answers = [
      (job: RawJob) => job.release({ delayMs: 0, reason: "5 too early" }),
      (job: RawJob) => job.retry({ reason: "exit status 1" }),
      (job: RawJob) => job.ack(),
    ];
    for (const [index, answer] of answers.entries()) {
      const job = await takeJob(jobs);
      assert.deepEqual([job.headers, job.isRedelivered], [headers, index > 0]);
      job.log(` line ${index}\n\n`);
      await answer(job);
    }
    const { state, attempts = [] } = await bus.groups.job("g", id) ?? {};
    assert.equal(state, "done");
    assert.deepEqual(attempts.map(({ worker, status, reason, output }) => [worker, status, reason, output]), [
      ["w", "released", "5 too early", " line 0\n\n"],
      ["w", "failed", "exit status 1", " line 1\n\n"],
      ["w", "done", undefined, " line 2\n\n"],
    ]);
    assert.deepEqual(await bus.groups.payload("g", id), payload);
    assert.deepEqual((await bus.groups.jobs("g", ["done"])).map(({ id }) => id), [id]);
    assert.deepEqual([await bus.groups.job("g", "none"), await bus.groups.payload("g", "none")], [
      undefined,
      undefined,
    ]);
    await assert.rejects(bus.groups.job("none", id), /there is no work group "none"/);
  });

  test("the end of long output can be read while the job runs", async ({ bus }) => {
    const { id } = await bus.publish("a", "x");
    await using jobs = bus.work("g");
    const job = await takeJob(jobs);
    const end = "\u0001€😀".repeat(MAX_OUTPUT_LENGTH / 4);
    job.log(`left out${end}`);
    const attempt = async () => (await bus.groups.job("g", id))?.attempts[0];
    await until("the output", async () => (await attempt())?.output === end);
    assert.equal((await attempt())?.skipped, "left out".length);
    await job.ack();
  });

  test("a worker changes the settings of its group that it names", async ({ bus }) => {
    const settings = async () => {
      const [{ rate, limit, announce, history }] = await bus.groups.list();
      return { rate: rate ?? null, limit: limit ?? null, announce: announce ?? false, history };
    };
    const named = { rate: { jobs: 10, periodMs: 60_000 }, limit: 2, announce: true, history: 7 };
    await bus.work("g", "a", named).ready;
    await bus.work("g", "a").ready;
    assert.deepEqual(await settings(), named);
    const removed = { rate: null, limit: null, announce: false, history: 0 };
    await bus.work("g", "a", removed).ready;
    assert.deepEqual(await settings(), removed);
    await assert.rejects(async () => await bus.work("g", "a", { limit: 0 }).ready, /limit/);
  });

  test("a running job is cancelled once its worker has stopped it", async ({ bus }) => {
    const { id } = await bus.publish("a", "x");
    await using jobs = bus.work("g");
    const job = await takeJob(jobs);
    assert.equal(await bus.groups.cancel("g", [id]), 1);
    await until("the cancel", () => job.signal.reason instanceof JobCancelledError);
    assert.equal((await bus.groups.job("g", id))?.state, "running");
    job.log("stopped");
    await job.release();
    const { state, attempts = [] } = await bus.groups.job("g", id) ?? {};
    assert.deepEqual([state, attempts[0].output], ["cancelled", "stopped"]);
    await bus.publish("a", "y");
    assert.equal((await takeJob(jobs)).signal.aborted, false);
  });

  test("a paused group begins its jobs when it resumes", async ({ bus }) => {
    await using jobs = bus.work("g");
    await jobs.ready;
    await bus.groups.pause("g");
    const next = takeJob(jobs);
    await bus.publish("a", "x");
    await until("the job", async () => (await bus.groups.list())[0].jobs.waiting === 1);
    assert.equal((await bus.groups.list())[0].paused, true);
    await bus.groups.resume("g");
    assert.equal((await next).text(), "x");
  });

  const endings = {
    "loses its connection": ({ network }: Setting) => network.disconnect(),
    "closes its bus": ({ bus }: Setting) => bus.close(),
    "loses its server": ({ stop }: Setting) => stop(),
  };
  for (const [how, end] of Object.entries(endings)) {
    test(`no other worker gets the job of a worker that ${how} while that one stops it`, async (setting) => {
      const { bus, directory } = setting;
      const { id } = await bus.publish("a", "first");
      const job = await takeJob(bus.work("g", "a", { graceMs: HOUR_MS }));
      await end(setting);
      await until("the loss of the job", () => isLost(job));
      await assert.rejects(job.ack());
      await until("the end of the attempt", async () => (await directory.groups?.job("g", id))?.state !== "running");
      await directory.publish("a", "second");
      await using other = directory.work("g");
      assert.equal((await takeJob(other)).text(), "second");
    });
  }
}
