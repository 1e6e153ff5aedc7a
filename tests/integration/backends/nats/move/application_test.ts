/** A running application moves twice. Its hub and its worker are processes, and its clients stay open all the time. */
import assert from "node:assert/strict";
import { Spoke } from "../../../../../lib/spoke/mod.ts";
import { startWork } from "../../../../cli/commands/working.ts";
import { HubProcess } from "../../../../servers/hub/hub_process.ts";
import { until } from "../../../../support/deadline.ts";
import { end, ollie, succeed } from "../../../../support/ollie.ts";
import { freePort } from "../../../../support/ports.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";
import { NatsServer } from "../nats_server.ts";

type Events = { "order.placed": [id: string, number: number] };

const FILTER = "order.placed:*";

Deno.test("an application moves from a directory to SQLite to a cluster, and loses or repeats nothing", async () => {
  using directory = temporaryDirectory();
  await using nodes = await NatsServer.startJetStreamCluster();
  const cluster = `nats://${nodes.map(({ port }) => `127.0.0.1:${port}`).join(",")}/shop`;
  const stores = [`${directory.path}/bus`, `sqlite:${directory.path}/bus.db`, cluster];
  const listen = `127.0.0.1:${await freePort()}`;
  await succeed("pub", "--in", "1h", "-d", "call back", stores[0], "reminder");

  await using shop = new Spoke<Events>(`ws://${listen}`);
  let orders = 0;
  const placeOrders = () =>
    Promise.all(Array.from({ length: 20 }, () => shop.publish(`order.placed:${orders}`, orders++)));

  await using page = new Spoke<Events>(`ws://${listen}`);
  const received: number[] = [];
  const reading = (async () => {
    // A gap would end this loop with an error.
    for await (const event of page.subscribe(FILTER, { from: "start" })) received.push(event.detail);
  })();

  const jobs: (string | undefined)[] = [];
  let unacknowledged: Promise<unknown> = Promise.resolve();
  for (const [index, store] of stores.entries()) {
    if (index > 0) {
      const { code, stderr } = await ollie(["move", stores[index - 1], store]);
      assert.equal(code, 0, stderr);
    }
    await using hub = await HubProcess.start("--listen", listen, store);
    await using worker = await startWork(store, ["-e", FILTER, "-j", "2"], 'echo "$(cat)"');
    await unacknowledged;
    await placeOrders();
    jobs.push(...await worker.stdout.take(orders - jobs.length));
    await end(worker);
    jobs.push(...await worker.stdout.rest());
    await Promise.race([reading, until("all orders on the page", () => received.length >= orders)]);
    if (store === cluster) break;

    // The move finds waiting jobs, events that the page has not received, and events that the shop will send again.
    await placeOrders();
    const inFlight = placeOrders();
    await until("an event in flight", () => received.length > orders - 20);
    hub.running.signal("SIGKILL");
    await hub.running.status;
    await succeed("pub", "-d", `${orders}`, store, `order.placed:${orders++}`);
    unacknowledged = Promise.all([inFlight, placeOrders()]);
  }

  const all = Array.from({ length: orders }, (_, number) => number);
  const stored = (await succeed("events", "-e", FILTER, cluster)).trim().split("\n").map(Number);
  assert.deepEqual(stored.toSorted((a, b) => a - b), all);
  assert.deepEqual(received, stored);
  assert.deepEqual(jobs.map(Number).sort((a, b) => a - b), all);
  assert.equal((await ollie(["work", "-g", "g", "--drain", cluster, "--", "echo", "again"])).stdout, "");
  assert.match(await succeed("later", cluster), /reminder/);
  await nodes[0].administer(async ({ streams }) => {
    assert.equal((await streams.info(await streams.find("shop.>"))).config.num_replicas, 3);
  });
});
