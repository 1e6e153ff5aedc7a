/** The programs of examples/python lose no event and repeat none while their hub is killed. */
import assert from "node:assert/strict";
import type { Socket } from "node:net";
import { DatabaseSync } from "node:sqlite";
import { fileURLToPath } from "node:url";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { RestartedHub } from "../../servers/hub/running_hub.ts";
import { until } from "../../support/deadline.ts";
import { installOllie, Running } from "../../support/ollie.ts";
import { freePort } from "../../support/ports.ts";
import { startTcpProxy } from "../../support/tcp_proxy.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { Background, PYTHON } from "../../support/page.ts";

const EXAMPLE = fileURLToPath(new URL("../../../examples/python", import.meta.url));

/** Starts Python in `home`, where it can import the example's files. */
function startPython(home: string, hubUrl: string, ...args: string[]): Running {
  const variables = ["PYTHONUTF8=1", `PYTHONPATH=${EXAMPLE}`, `HUB_URL=http://127.0.0.1:${new URL(hubUrl).port}`];
  return new Running(["env", "-C", home, ...variables, PYTHON, "-uB", ...args]);
}

async function readLine(program: Running): Promise<string> {
  return await program.stdout.next() ?? assert.fail((await program.stderr.rest()).join("\n"));
}

Deno.test("run.sh of the Python example stores and ships three orders", async () => {
  using home = temporaryDirectory();
  installOllie(home.path);
  const variables = `PATH="$PWD:$PATH" PORT=${await freePort()} PYTHON=${PYTHON}`;
  await using script = new Background(`${variables} '${EXAMPLE}/run.sh'\n`, home.path);
  const expected = ["shipped", "stored"].flatMap((verb) => ["milk", "sugar", "tea"].map((item) => `${verb} ${item}`));
  assert.deepEqual((await script.stdout.take(expected.length)).toSorted(), expected);
});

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
    await using hub = await RestartedHub.start(address);
    await using bus = await openRawBus(address);
    await using publisher = startPython(home.path, hub.url, "-c", PUBLISHER);
    const ids: string[] = [];
    for (const [mode, count] of [["single", 30], ["batch", 600]] as const) {
      // The end of each round kills the consumer, too.
      await using consumer = startPython(home.path, hub.url, `${EXAMPLE}/consumer.py`);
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
  await using consumer = startPython(home.path, `http://127.0.0.1:${proxy.port}`, "-c", IMPATIENT_CONSUMER);
  for (const item of ["tea", "milk"]) {
    await bus.publish("order.new", JSON.stringify({ item }));
    assert.equal(await readLine(consumer), `stored ${item}`);
    for (const stream of streams) stream.unpipe();
  }
});

/** Prints each job, and lets its input decide the result. */
const WORKER = `
from worker import work

def handle(order, stopped):
    print(order["item"])
    assert input() == "succeed"

work(handle)
`;

Deno.test("the Python worker repeats only a failed job when the hub is killed before each answer", async () => {
  using home = temporaryDirectory();
  await using hub = await RestartedHub.start(`${home.path}/bus`);
  await using bus = await openRawBus(`${home.path}/bus`);
  await using worker = startPython(home.path, hub.url, "-c", WORKER);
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

/** Runs each job until it is stopped, under a lease that needs heartbeats. */
const PATIENT_WORKER = `
import worker

worker.LEASE_SECONDS = 3

def handle(order, stopped):
    print("started")
    stopped.wait()

worker.work(handle)
`;

Deno.test("the Python worker renews its lease, and stops a job that is cancelled", async () => {
  using home = temporaryDirectory();
  await using hub = await RestartedHub.start(`${home.path}/bus`);
  await using bus = await openRawBus(`${home.path}/bus`);
  const groups = bus.groups ?? assert.fail();
  await using worker = startPython(home.path, hub.url, "-c", PATIENT_WORKER);
  const { id } = await bus.publish("order.new", "{}");
  assert.equal(await readLine(worker), "started");
  await until(
    "a renewal",
    async () =>
      (await groups.workers("shipping")).some(({ since, lease }) =>
        Date.parse(lease?.renewed ?? "") > Date.parse(since) + 500
      ),
  );
  await groups.cancel("shipping", [id]);
  await until("the end of the job", async () => (await groups.job("shipping", id))?.state === "cancelled");
  assert.equal((await groups.job("shipping", id))?.attempts.at(-1)?.reason, "the job was stopped");
});
