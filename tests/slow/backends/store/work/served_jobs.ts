/** Tests with real servers: jobs that kill their workers, and servers that restart while a worker has a job. */
import assert from "node:assert/strict";
import { NinepClient } from "../../../../../lib/backends/ninep/client.ts";
import { HubBus, type RawBus, type RawWorkGroups } from "../../../../../lib/backends/mod.ts";
import { HubProcess } from "../../../../servers/hub/hub_process.ts";
import { until } from "../../../../support/deadline.ts";
import { OLLIE, Running } from "../../../../support/ollie.ts";
import { freePort } from "../../../../support/ports.ts";
import { takeJob } from "../../../../support/reading.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

/** A new bus. */
export interface ServedBus extends AsyncDisposable {
  readonly bus: RawBus;
  /** The arguments with which `ollie hub` serves it. */
  readonly args: readonly string[];
}

/** Sends a request for the group `g`. */
async function request({ url }: HubProcess, path: string, method = "POST") {
  const response = await fetch(`${url}/work/g${path}`, { method });
  const { status, headers } = response;
  return { status, text: await response.text(), job: headers.get("ollie-job"), attempt: headers.get("ollie-attempt") };
}

async function findDeath(groups: RawWorkGroups | undefined): Promise<[failures?: number, reason?: string]> {
  await until("the death of the job", async () => (await groups?.jobs("g"))?.[0]?.state === "dead");
  const [{ failures, reason }] = await groups?.jobs("g") ?? [];
  return [failures, reason];
}

/** Tests the servers of one kind of bus. */
export function testServedJobs(kind: string, open: () => Promise<ServedBus>): void {
  function test(name: string, run: (served: ServedBus) => Promise<void>): void {
    Deno.test(`on ${kind}, ${name}`, async () => {
      await using served = await open();
      await served.bus.publish("n", "x");
      await run(served);
    });
  }

  test("a job dies when it kills ollie work at a hub in each attempt", async ({ bus, args }) => {
    await using hub = await HubProcess.start(...args);
    const work = ["work", "-g", "g", "--retries", "1", hub.url.replace("http", "ws")];
    for (const attempt of ["1", "2"]) {
      await using worker = new Running([...OLLIE, ...work, "--", "sh", "-c", "echo $OLLIE_ATTEMPT; sleep 1000"]);
      assert.equal(await worker.stdout.next(), attempt);
      worker.signal("SIGKILL");
      await worker.status;
    }
    assert.deepEqual(await findDeath(bus.groups), [2, "the worker vanished"]);
  });

  test("a job dies when an uncaught error ends its program in each attempt", async ({ bus, args }) => {
    await using hub = await HubProcess.start(...args);
    // The first error leaves a loop. The second one is in a callback, so no code of the worker runs after it.
    const takers = [
      `for await (const job of new HubBus(url).work("g", ">", options)) JSON.parse(job.text());`,
      `new Spoke(url).work("g", ">", (job) => new Promise(() => setTimeout(() => JSON.parse(job.text()))), options);`,
    ];
    for (const taker of takers) {
      const program = `import { Spoke } from "${import.meta.resolve("../../../../../lib/spoke/mod.ts")}";
        import { HubBus } from "${import.meta.resolve("../../../../../lib/backends/hub/hub_bus.ts")}";
        const [url, options] = ["${hub.url}", { retries: 1, backoffMs: [1, 1] }];
        ${taker}`;
      await using worker = new Running([Deno.execPath(), "eval", program]);
      assert.equal((await worker.status).code, 1);
    }
    assert.deepEqual(await findDeath(bus.groups), [2, "the worker vanished"]);
  });

  test("a job dies when its 9P client is killed in each attempt", async ({ bus, args }) => {
    using directory = temporaryDirectory();
    const address = `unix:${directory.path}/s`;
    await using _hub = await HubProcess.start("--9p", address, ...args);
    // A mount clunks the fid of a killed process. Other clients lose their connection.
    for (const [attempt, how] of [[1, "clunk"], [2, "hangup"]]) {
      await using client = await NinepClient.connect(address);
      const file = await client.open("work/g.json", "readwrite");
      await file.write(new TextEncoder().encode("retries=1 backoff=1ms"));
      assert.equal(JSON.parse(new TextDecoder().decode(await file.read())).attempt, attempt);
      if (how === "clunk") await file[Symbol.asyncDispose]();
    }
    assert.deepEqual(await findDeath(bus.groups), [2, "the worker vanished"]);
  });

  test("an extended lease keeps its job beyond its first length", async ({ bus, args }) => {
    await using hub = await HubProcess.start(...args);
    const { job } = await request(hub, "?lease=3s&backoff=1ms");
    assert.equal((await request(hub, `/${job}/extend?lease=10m`)).status, 204);
    assert.equal((await request(hub, "?wait=4")).status, 204);
    assert.equal((await request(hub, `/${job}/release`)).status, 204);
    const again = await request(hub, "");
    assert.deepEqual([again.text, again.attempt], ["x", "1"]);
    assert.equal((await request(hub, `/${again.job}/done`)).status, 204);
    assert.equal((await bus.groups?.list())?.[0].done, 1);
  });

  for (const signal of ["SIGTERM", "SIGKILL"] as const) {
    test(`a lease outlives a hub that gets ${signal}`, async ({ bus, args }) => {
      await using first = await HubProcess.start(...args);
      const { job, text } = await request(first, "?lease=10m");
      assert.equal(text, "x");
      first.running.signal(signal);
      await first.running.status;
      await using second = await HubProcess.start(...args);
      assert.equal((await request(second, "?wait=1")).status, 204);
      assert.equal((await request(second, `/${job}/extend`)).status, 204);
      assert.equal((await request(second, `/${job}`, "DELETE")).status, 204);
      assert.equal((await request(second, `/${job}`, "DELETE")).status, 404);
      assert.deepEqual(await bus.groups?.jobs("g"), []);
      assert.equal((await bus.groups?.list())?.[0].done, 1);
    });

    test(`the attempts of WebSocket and 9P clients do not count when the hub gets ${signal}`, async ({ bus, args }) => {
      using directory = temporaryDirectory();
      const address = `unix:${directory.path}/s`;
      const listen = ["--listen", `127.0.0.1:${await freePort()}`, "--9p", address];
      await using first = await HubProcess.start(...listen, ...args);
      await using client = new HubBus(first.url.replace("http", "ws"));
      await using jobs = client.work("g", ">", { retries: 0 });
      await takeJob(jobs);
      await bus.publish("n", "y");
      await using files = await NinepClient.connect(address);
      const file = await files.open("work/g", "readwrite");
      await file.write(new TextEncoder().encode("retries=0"));
      await file.read();
      first.running.signal(signal);
      await first.running.status;
      await using _second = await HubProcess.start(...listen, ...args);
      const again = [await takeJob(jobs), await takeJob(jobs)];
      assert.deepEqual(again.map((job) => [job.text(), job.attempt]).sort(), [["x", 1], ["y", 1]]);
    });
  }
}
