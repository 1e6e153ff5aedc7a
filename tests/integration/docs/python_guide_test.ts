/** The programs of the Python guide lose no event and repeat none while their hub is killed. */
import assert from "node:assert/strict";
import type { Socket } from "node:net";
import { DatabaseSync } from "node:sqlite";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { RestartedHub } from "../../servers/hub/running_hub.ts";
import { Running } from "../../support/ollie.ts";
import { startTcpProxy } from "../../support/tcp_proxy.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { PYTHON, writePythonFiles } from "../../support/page.ts";

/** Starts a hub, and writes the guide's programs for it into a directory. */
async function startGuideHub(home: string, address: string): Promise<RestartedHub> {
  const hub = await RestartedHub.start(address);
  writePythonFiles("docs/guides/python.md", home, { 8080: Number(new URL(hub.url).port) });
  return hub;
}

function startPython(home: string, ...args: string[]): Running {
  return new Running(["env", "-C", home, "PYTHONUTF8=1", PYTHON, "-u", ...args]);
}

async function readLine(program: Running): Promise<string> {
  return await program.stdout.next() ?? assert.fail((await program.stderr.rest()).join("\n"));
}

/** Publishes as many orders as each line of its input says, alone or as a batch. httpx splits lines at U+2028. */
const PUBLISHER = String.raw`
import itertools, sys
from publisher import publish, publish_many

orders = ({"item": f"{number}\u2028"} for number in itertools.count())
for line in sys.stdin:
    mode, count = line.split()
    some = itertools.islice(orders, int(count))
    print(*publish_many("order.new", some) if mode == "batch" else [publish("order.new", order) for order in some])
`;

for (const scheme of ["dir:", "sqlite:"]) {
  Deno.test(`the Python publisher and consumer pass each event once and in order under kills, on ${scheme}`, async () => {
    using home = temporaryDirectory();
    const address = `${scheme}${home.path}/bus`;
    await using hub = await startGuideHub(home.path, address);
    await using bus = await openRawBus(address);
    await using publisher = startPython(home.path, "-c", PUBLISHER);
    const ids: string[] = [];
    for (const [mode, count] of [["single", 30], ["batch", 600]] as const) {
      // The end of each round kills the consumer, too.
      await using consumer = startPython(home.path, "consumer.py");
      await publisher.write("single 1\n");
      ids.push(await readLine(publisher));
      await readLine(consumer);

      await publisher.write(`${mode} ${count}\n`);
      await readLine(consumer);
      await hub.kill();
      await hub.restart();
      for (let received = 1; received < count; received++) assert.match(await readLine(consumer), /^stored /);
      ids.push(...(await readLine(publisher)).split(" "));
    }

    const stored = bus.subscribe("order.new", { from: "start", until: "now" });
    assert.deepEqual(await Array.fromAsync(stored, ({ id }) => id), ids);
    using database = new DatabaseSync(`${home.path}/orders.db`);
    const items = database.prepare("SELECT item FROM orders ORDER BY rowid").all().map(({ item }) => item);
    assert.deepEqual(items, Array.from({ length: 632 }, (_, number) => `${number}\u2028`));
  });
}

/** Runs the consumer with a fortieth of its timeout for reads. */
const IMPATIENT_CONSUMER = `
from hub import client

client.timeout = client.timeout.read / 40
import consumer
`;

Deno.test("the Python consumer resumes when its connection goes silent", async () => {
  using home = temporaryDirectory();
  await using hub = await RestartedHub.start(`${home.path}/bus`);
  await using bus = await openRawBus(`${home.path}/bus`);
  const streams: Socket[] = [];
  using proxy = await startTcpProxy(Number(new URL(hub.url).port), (client, server) => {
    client.pipe(server).pipe(client);
    streams.push(server);
  });
  writePythonFiles("docs/guides/python.md", home.path, { 8080: proxy.port });
  await using consumer = startPython(home.path, "-c", IMPATIENT_CONSUMER);
  for (const item of ["tea", "milk"]) {
    await bus.publish("order.new", JSON.stringify({ item }));
    assert.equal(await readLine(consumer), `stored ${item}`);
    for (const stream of streams) stream.unpipe();
  }
});

/** Prints each job, and lets its input decide the result. */
const WORKER = `
from worker import work

def handle(order):
    print(order["item"])
    assert input() == "succeed"

work(handle)
`;

Deno.test("the Python worker repeats only a failed job when the hub is killed before each answer", async () => {
  using home = temporaryDirectory();
  await using hub = await startGuideHub(home.path, `${home.path}/bus`);
  await using bus = await openRawBus(`${home.path}/bus`);
  await using worker = startPython(home.path, "-c", WORKER);
  const { id } = await bus.publish("order.new", JSON.stringify({ item: "tea" }));
  for (const result of ["fail", "succeed"]) {
    assert.equal(await readLine(worker), "tea");
    await hub.kill();
    await worker.write(`${result}\n`);
    await hub.restart();
  }
  await bus.publish("order.new", JSON.stringify({ item: "milk" }));
  assert.equal(await readLine(worker), "milk");

  // The worker now waits for a job, or is about to.
  await worker.write("succeed\n");
  await hub.kill();
  await hub.restart();
  await bus.publish("order.new", JSON.stringify({ item: "sugar" }));
  assert.equal(await readLine(worker), "sugar");

  const job = await bus.groups?.job("shipping", id);
  assert.deepEqual([job?.state, job?.attempts.length], ["done", 2]);
  assert.equal((await bus.groups?.jobs("shipping", ["done"]))?.length, 2);
});
