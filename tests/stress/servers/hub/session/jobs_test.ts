/** Workers at a hub that has hundreds of jobs, or is killed. */
import assert from "node:assert/strict";
import { DirectoryBus, HubBus, type Jobs, type RawJob } from "../../../../../lib/backends/mod.ts";
import { serveHub } from "../../../../../lib/servers/hub/mod.ts";
import { startHub } from "../../../../servers/hub/running_hub.ts";
import { until, within } from "../../../../support/deadline.ts";
import { freePort } from "../../../../support/ports.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

async function take(jobs: Jobs): Promise<RawJob> {
  const { value } = await within(jobs.next(), "a job");
  assert(value !== undefined, "the worker was cancelled");
  return value;
}

Deno.test("each event of a directory goes to one of the workers at a hub", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (let n = 0; n < 300; n++) await bus.publish("n", String(n));
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  const handled: string[] = [];
  await using clients = new AsyncDisposableStack();
  for (let n = 0; n < 4; n++) {
    const jobs = clients.use(clients.use(new HubBus(hub.url.replace("http", "ws"))).work("g"));
    (async () => {
      for await (const job of jobs) {
        handled.push(job.text());
        await job.ack();
      }
    })();
  }
  await until("all jobs", async () => (await bus.groups?.list())?.[0]?.done === 300);
  assert.deepEqual(handled.map(Number).sort((a, b) => a - b), Array.from({ length: 300 }, (_, n) => n));
});

for (const [signal, how] of [["SIGTERM", "stopped"], ["SIGKILL", "killed"]] as const) {
  Deno.test(`a worker gets its job again as attempt 1 after the hub was ${how}`, async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    const port = await freePort();
    let hub = await startHub(directory.path, { port });
    await using client = new HubBus(hub.url);
    await using jobs = client.work("g", ">", { backoffMs: [1, 1] });
    await jobs.ready;
    await bus.publish("a", "x");
    const job = await take(jobs);
    assert.equal(job.attempt, 1);
    await using slow = client.work("slow", ">", { backoffMs: [1, 1], graceMs: 3_600_000 });
    await take(slow);
    const next = jobs.next();
    hub.running.signal(signal);
    await within(hub.running.status, "the end of the hub");
    await hub[Symbol.asyncDispose]();
    hub = await startHub(directory.path, { port });
    await using _ = hub;
    const { value: again } = await within(next, "the job again");
    assert.deepEqual([again?.id, again?.attempt], [job.id, 1]);
    await again?.ack();
    assert(job.signal.aborted);
    // The other worker may still be stopping its job.
    await until("the end of its attempt", async () => (await bus.groups?.jobs("slow"))?.[0].state !== "running");
    await bus.publish("a", "y");
    assert.equal((await take(slow)).text(), "y");
  });
}
