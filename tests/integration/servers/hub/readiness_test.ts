/** A hub reports an outage of each backend, and its end. The cases run at once, since they mostly wait for timeouts. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/open_raw.ts";
import { serveHub } from "../../../../lib/servers/hub/serve.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { startHub } from "../../../servers/hub/running_hub.ts";
import { until } from "../../../support/deadline.ts";
import { ollie, type Running, startServer } from "../../../support/ollie.ts";
import { freePort } from "../../../support/ports.ts";
import type { ServerProcess } from "../../../support/server_process.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { NatsServer } from "../../backends/nats/nats_server.ts";
import { TestRedis } from "../../backends/redis/redis_server.ts";

interface Outage {
  begin(): unknown;
  end(): unknown;
  /** Whether the backend holds a published event until the outage ends. */
  readonly holdsEvents?: boolean;
}

function kill(server: ServerProcess): Outage {
  return { begin: () => server.kill(), end: () => server.restart(), holdsEvents: true };
}

function pause(server: ServerProcess): Outage {
  return { begin: () => server.stop(), end: () => server.goOn(), holdsEvents: true };
}

function move(path: string): Outage {
  return { begin: () => Deno.rename(path, `${path}.moved`), end: () => Deno.rename(`${path}.moved`, path) };
}

async function ask(url: string, method = "GET"): Promise<string> {
  const response = await fetch(url, { method });
  return `${response.status} ${await response.text()}`;
}

/** Serves a bus through one outage after another. */
async function checkOutages(address: string, outages: readonly Outage[]): Promise<void> {
  await using bus = await openRawBus(address);
  await bus.publish("n", "first");
  const logged: string[] = [];
  await using served = await serveHub(bus, { port: 0, publishTimeoutMs: 1000, log: (line) => logged.push(line) });
  const { url, hub } = served;
  const publish = () => ask(`${url}/pub/n`, "POST");
  for (const { begin, end, holdsEvents } of outages) {
    logged.length = 0;
    await begin();
    await until(`the outage of ${address}`, () => hub.outage !== undefined);
    const refusal = await ask(`${url}/readyz`);
    assert.match(refusal, /^503 the hub is not ready: /);
    assert.doesNotMatch(refusal, /127\.0\.0\.1|\//);
    assert.equal(await ask(`${url}/healthz`), "200 ok\n");
    if (holdsEvents) {
      assert.match(await publish(), /^503 .* may or may not be stored/);
      assert.match(await publish(), /^503 .* is not stored/);
    }
    await end();
    await until(`the return of ${address}`, () => hub.outage === undefined);
    assert.equal(await ask(`${url}/readyz`), "200 ok\n");
    assert.deepEqual(logged.flatMap((line) => line.match(/^not ready|^ready again/) ?? []), [
      "not ready",
      "ready again",
    ]);
    await until(`an event on ${address}`, async () => (await publish()).startsWith("200"));
  }
}

/** Checks a hub whose bus is another server of Ollie. That server is paused, loses its own bus, and is killed. */
async function checkUpstream(address: string, path: string, start: () => Promise<{ running: Running }>) {
  let { running } = await start();
  try {
    await checkOutages(address, [
      { begin: () => running.signal("SIGSTOP"), end: () => running.signal("SIGCONT"), holdsEvents: true },
      // A confined server would exit if its whole directory moved.
      move(`${path}/events`),
      {
        begin: () => running[Symbol.asyncDispose](),
        end: async () => ({ running } = await start()),
        holdsEvents: true,
      },
    ]);
  } finally {
    await running[Symbol.asyncDispose]();
  }
}

Deno.test("a hub is not ready during an outage of its bus, on each backend", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const port = await freePort();
  const socket = `unix:${path}/socket`;
  await using nats = await NatsServer.start({ jetStream: true });
  const results = await Promise.allSettled([
    checkOutages(`${path}/bus`, [move(`${path}/bus`)]),
    checkOutages(`sqlite:${path}/bus.db`, [move(`${path}/bus.db`)]),
    checkUpstream(`ws://127.0.0.1:${port}`, `${path}/hub`, () => startHub(`${path}/hub`, { port })),
    checkUpstream(socket, `${path}/9p`, () => startServer("--listen", socket, `${path}/9p`)),
    checkOutages(nats.url(), [pause(nats), kill(nats)]),
    ...["ollie", ""].map(async (key) => {
      await using server = await TestRedis.start();
      await checkOutages(server.url(key), [pause(server), kill(server)]);
    }),
  ]);
  assert.deepEqual(results.filter(({ status }) => status === "rejected"), []);
});

Deno.test("a hub is ready on memory, and on a directory that has yet to be created", async () => {
  using directory = temporaryDirectory();
  for (const address of ["mem:", `${directory.path}/new`]) {
    await using bus = await openRawBus(address);
    await using served = await serveHub(bus, { port: 0 });
    assert.equal(await ask(`${served.url}/readyz`), "200 ok\n");
  }
});

Deno.test("the metrics and ollie doctor report a hub that is not ready", async () => {
  using directory = temporaryDirectory();
  await using hub = await HubProcess.start(`${directory.path}/bus`);
  const outage = move(`${directory.path}/bus/events`);
  await outage.begin();
  await hub.untilMetric("ready", 0);
  const { code, stdout } = await ollie(["doctor", `ws://127.0.0.1:${hub.port}`]);
  assert.match(stdout, /the hub is not ready: cannot use the bus: its directory is gone/);
  assert.equal(code, 1);
  await outage.end();
  await hub.untilMetric("ready", 1);
});

Deno.test("a hub is not ready while Redis or a stream of NATS is full", async () => {
  await using redis = await TestRedis.start();
  await using nats = await NatsServer.start({ jetStream: true });
  const limitStream = (limits: object) => () =>
    nats.administer(async ({ streams }) => streams.update((await streams.names("ollie.n").next())[0], limits));
  const limitMemory = (bytes: string) => () => redis.run("CONFIG", "SET", "maxmemory", bytes);
  await Promise.all([
    checkOutages(redis.url(), [{ begin: limitMemory("1"), end: limitMemory("0") }]),
    checkOutages(nats.url(), [
      { begin: limitStream({ discard: "new", max_msgs: 1 }), end: limitStream({ max_msgs: -1 }) },
      { begin: limitStream({ max_bytes: 1000 }), end: limitStream({ max_bytes: -1 }) },
    ]),
  ]);
});

Deno.test("a hub stays ready after a refused event, and then writes nothing", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(directory.path);
  await bus.publish("n", "first");
  const checks: boolean[] = [];
  const checkWritable = bus.checkWritable?.bind(bus);
  bus.checkWritable = (hasFailed) => (checks.push(hasFailed), checkWritable?.(hasFailed) ?? Promise.resolve());
  const logged: string[] = [];
  await using served = await serveHub(bus, { port: 0, log: (line) => logged.push(line) });
  const [result] = await served.hub.publishBatch([{ topic: "n", payload: new Uint8Array(11 * 1024 * 1024) }]);
  assert(result instanceof Error);
  await until("the end of the probe", () => checks.includes(true) && checks.at(-1) === false);

  const readChangeTimes = () => ["", "tmp", "events"].map((part) => Deno.statSync(`${directory.path}/${part}`).mtime);
  const [times, count] = [readChangeTimes(), checks.length];
  await until("two further checks", () => checks.length >= count + 2);
  assert.deepEqual([readChangeTimes(), logged, await ask(`${served.url}/readyz`)], [times, [], "200 ok\n"]);
});
