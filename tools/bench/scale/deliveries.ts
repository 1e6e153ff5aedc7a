/**
 * The cost of an event for a hub on NATS by its number of subscribers, and the cost of a delivery. As in a large
 * system, many events of different topics arrive at once, so each connection receives one of them.
 */
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { temporaryDirectory, thousands } from "../measure.ts";
import { NatsServer } from "../nats_server.ts";
import type { Server } from "../server.ts";
import { Client, startHub } from "./client.ts";
import { type Cost, repeated } from "./cost.ts";

const CONNECTIONS = 1000;
const FANOUTS = [1, 10, 100, 1000];
const PAYLOAD = new TextEncoder().encode("x".repeat(100));
const PREFIX = "live";
const KEPT_PREFIX = "kept";

/** Number of events that no client wants. They are published before an event that marks their end. */
const UNWANTED_AT_ONCE = 1000;
const UNWANTED_TURNS = 200;
/** Events a second at a steady rate, and duration of that in milliseconds. */
const STEADY_RATE = 20_000;
const STEADY_MS = 5000;
/** Number of times that each connection receives events. */
const TURNS = 100;
/** Number of events in a row for each connection, if it receives several at once. */
const ROW = 50;
const ROW_TURNS = 4;

/** Runs all benchmarks of deliveries. */
export async function deliveries(): Promise<Cost[]> {
  using directory = temporaryDirectory();
  await using nats = await NatsServer.start(directory.path);
  const publisher = await connect({ servers: nats.address });
  const costs: Cost[] = [];
  {
    await using keeping = await startHub(
      "--stream",
      "KEPT",
      "--create-stream",
      `nats://${nats.address}/${KEPT_PREFIX}`,
    );
    costs.push(...await unwanted(publisher, keeping, nats, KEPT_PREFIX, ", of a stream"));
    costs.push(...await steady(publisher, keeping, nats));
  }
  await using hub = await startHub(`nats://${nats.address}/${PREFIX}`);
  costs.unshift(...await unwanted(publisher, hub, nats, PREFIX, ""));
  for (const fanout of FANOUTS) costs.push(...await wanted(publisher, hub, fanout));
  costs.push(...await inRows(publisher, hub, false), ...await inRows(publisher, hub, true));
  await publisher.close();
  return costs;
}

/** Runs a function that gives the hub work. Returns the hub's processor time in microseconds. */
async function busy(hub: Server, work: () => Promise<void>): Promise<number> {
  const before = hub.cpu;
  await work();
  return (hub.cpu - before) * 1000;
}

/**
 * Measures events without a subscriber. Each has its own topic, since a hub in a large system rarely receives the same
 * topic twice within a short time.
 */
async function unwanted(
  publisher: NatsConnection,
  hub: Server,
  nats: NatsServer,
  prefix: string,
  which: string,
): Promise<Cost[]> {
  const client = await Client.connect(`ws://127.0.0.1:${hub.port}/`);
  await client.subscribe("last");
  const what = `event that none of a hub's connections wants${which}`;
  const costs = await repeated(
    [[what, "µs CPU in the hub"], ["the same", "µs CPU in NATS' server, for all its work on the event"]],
    async () => {
      const before = nats.cpu;
      const took = await busy(hub, async () => {
        for (let turn = 0; turn < UNWANTED_TURNS; turn++) {
          const last = client.next(1);
          for (let i = 0; i < UNWANTED_AT_ONCE; i++) publisher.publish(`${prefix}.other:${turn}-${i}`, PAYLOAD);
          publisher.publish(`${prefix}.last`, PAYLOAD);
          await last;
        }
      });
      return [took, (nats.cpu - before) * 1000].map((cpu) => cpu / UNWANTED_TURNS / UNWANTED_AT_ONCE);
    },
  );
  client.close();
  return costs;
}

/** Measures events without a subscriber at a steady rate, not many at once. */
function steady(publisher: NatsConnection, hub: Server, nats: NatsServer): Promise<Cost[]> {
  const what = `${thousands(STEADY_RATE)} events a second of a stream, without a subscriber`;
  return repeated([[what, "% of a core in the hub"], ["the same", "% of a core in NATS' server"]], async () => {
    const [hubBefore, natsBefore, began] = [hub.cpu, nats.cpu, performance.now()];
    let published = 0;
    while (published < STEADY_RATE * STEADY_MS / 1000) {
      await new Promise((resolve) => setTimeout(resolve, 1));
      const due = (performance.now() - began) / 1000 * STEADY_RATE;
      for (; published < due; published++) publisher.publish(`${KEPT_PREFIX}.other:${published}`, PAYLOAD);
    }
    const took = performance.now() - began;
    return [hub.cpu - hubBefore, nats.cpu - natsBefore].map((cpu) => cpu / took * 100);
  });
}

/** Measures a thousand connections that receive one event at a time. Each event goes to a number of them. */
async function wanted(publisher: NatsConnection, hub: Server, fanout: number): Promise<Cost[]> {
  const clients = await Client.connectMany(CONNECTIONS, `ws://127.0.0.1:${hub.port}/`);
  await Promise.all(clients.map((client, i) => client.subscribe(`user:${Math.floor(i / fanout)}`)));
  const events = CONNECTIONS / fanout;
  const costs = await repeated(
    [
      [`event that ${fanout} of them want, a frame to each`, "µs CPU in the hub"],
      [`its delivery to each of ${fanout}`, "µs CPU in the hub"],
    ],
    async () => {
      const took = await busy(hub, async () => {
        for (let turn = 0; turn < TURNS; turn++) {
          const all = Promise.all(clients.map((client) => client.next(1)));
          for (let i = 0; i < events; i++) publisher.publish(`${PREFIX}.user:${i}`, PAYLOAD);
          await all;
        }
      });
      return [took / TURNS / events, took / TURNS / CONNECTIONS];
    },
  );
  for (const client of clients) client.close();
  return costs;
}

/** Measures a thousand connections that each receive the same events, many in a row. */
async function inRows(publisher: NatsConnection, hub: Server, batch: boolean): Promise<Cost[]> {
  const clients = await Client.connectMany(CONNECTIONS, `ws://127.0.0.1:${hub.port}/`, batch);
  await Promise.all(clients.map((client) => client.subscribe("row")));
  const what = batch ? "the same to connections that take batches" : `delivery to each of 1000, ${ROW} events in a row`;
  const costs = await repeated([[what, "µs CPU in the hub"]], async () => {
    const took = await busy(hub, async () => {
      for (let turn = 0; turn < ROW_TURNS; turn++) {
        const all = Promise.all(clients.map((client) => client.next(ROW)));
        for (let i = 0; i < ROW; i++) publisher.publish(`${PREFIX}.row`, PAYLOAD);
        await all;
      }
    });
    return [took / ROW_TURNS / ROW / CONNECTIONS];
  });
  for (const client of clients) client.close();
  return costs;
}
