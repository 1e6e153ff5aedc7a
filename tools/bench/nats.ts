/**
 * NATS as a backend. Compares a bus with the client library alone, which sends and receives the same messages, and a
 * hub on NATS with the same hub on `mem:`. Also measures a link from a directory to a stream.
 */
import { connect, headers, type MsgHdrs, type NatsConnection } from "@nats-io/transport-node";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { FORMAT, FORMAT_HEADER } from "../../lib/backends/nats/headers.ts";
import { NatsBus } from "../../lib/backends/nats/nats_bus.ts";
import { RawWebSocket } from "../../tests/servers/hub/raw_websocket.ts";
import { Running } from "../../tests/support/ollie.ts";
import {
  BATCH_SIZE,
  compareWithLibrary,
  compareWithMemory,
  EVENTS,
  PAYLOAD,
  publishAll,
  receiveAll,
  ROUNDS,
  startHub,
} from "./backend.ts";
import { sleep } from "./interrupt.ts";
import { measureMs, measurePerSecond, type Row, runInterleaved } from "./measure.ts";
import { NatsServer } from "./nats_server.ts";
import { NATS_SERVER, requirePrograms } from "./peers.ts";
import { fillBus } from "./publisher.ts";
import { buildWsload } from "./wsload.ts";

const STREAM = "BENCH";

/** Runs all benchmarks of NATS. */
export async function benchNats(scratch: string): Promise<Row[]> {
  requirePrograms(NATS_SERVER);
  const wsload = await buildWsload(scratch);
  await using server = await NatsServer.start(scratch);
  return [
    ...await compareClients(server.address),
    await compareWithMemory(wsload, "--stream", "HUB", `nats://${server.address}/hub`),
    ...await measureSelectiveHubs(server.address),
    await measureLink(server.address, scratch),
  ];
}

/**
 * Measures the CPU time of hubs for each event of a stream with 100 first segments. No client receives these events.
 */
async function measureSelectiveHubs(address: string): Promise<Row[]> {
  await using stack = new AsyncDisposableStack();
  const url = `nats://${address}/segments`;
  const bus = stack.use(new NatsBus(url));
  const start = async (filter?: string) => {
    const hub = stack.use(await startHub(url));
    if (filter === undefined) return { hub };
    const client = stack.use(await RawWebSocket.connect(hub.port));
    await client.subscribe(filter);
    return { hub, client };
  };
  const hubs = [await start("*.end"), await start("s0.end"), await start()];
  const publishRound = async () => {
    for (let sent = 0; sent < EVENTS; sent += BATCH_SIZE) {
      await Promise.all(Array.from({ length: BATCH_SIZE }, (_, i) => bus.publish(`s${i % 100}.x`, PAYLOAD)));
    }
    await bus.publish("s0.end", "");
    for (const { client } of hubs) await client?.hear();
  };
  await publishRound();
  const before = hubs.map(({ hub }) => hub.cpu);
  for (let round = 0; round < ROUNDS; round++) await publishRound();
  const [all, some, none] = hubs.map(({ hub }, i) => (hub.cpu - before[i]) * 1000 / (ROUNDS * EVENTS));
  const baseline = ["it reads all", all] as const;
  return [
    { label: "a hub reads 1 of 100 segments: CPU an event", unit: "µs", value: some, baseline },
    { label: "the same without a client", unit: "µs", value: none, baseline },
  ];
}

/** Measures `ollie link --cursor` from a directory of stored events. */
async function measureLink(address: string, scratch: string): Promise<Row> {
  const source = `${scratch}/bus`;
  await fillBus(source, EVENTS);
  const connection = await connect({ servers: address });
  const { streams } = await jetstreamManager(connection);
  const [value] = await runInterleaved(3, async (round) => {
    const name = `link${round}`;
    await streams.add({ name, subjects: [`${name}.>`] });
    const args = ["--cursor", `${scratch}/${name}`, "--stream", name, source, `nats://${address}/${name}`];
    return await measurePerSecond(EVENTS, async () => {
      await using _ = await Running.link(...args);
      while ((await streams.info(name)).state.messages < EVENTS) await sleep(20);
    });
  });
  await connection.close();
  return { label: "`ollie link` from a directory to a stream", unit: "/s", value };
}

async function compareClients(address: string): Promise<Row[]> {
  const sender = await connect({ servers: address, noAsyncTraces: true });
  const manager = await jetstreamManager(sender);
  await manager.streams.add({ name: STREAM, subjects: ["kept.>"] });
  await using streamBus = new NatsBus(`nats://${address}/kept`, { stream: STREAM });
  let idCount = 0;
  const nextMessageId = () => `2026-11-30T12:34:56.${String(++idCount).padStart(9, "0")}Z-0123456789abc`;

  const storeByBus = () => measureMs(() => publishAll(streamBus));
  const storeByLibrary = () => measureMs(() => publishByLibrary(sender, nextMessageId));
  const replayByBus = async () => {
    await using events = streamBus.subscribe("color.*", { from: "start" });
    return await measureMs(() => receiveAll(events));
  };
  const replayByLibrary = async () => {
    const consumer = await jetstream(sender).consumers.get(STREAM);
    return await measureMs(async () => {
      let count = 0;
      for await (const { headers, subject, data, seq } of await consumer.consume({ max_messages: 1000 })) {
        void [headers?.get("Nats-Msg-Id"), subject, data, seq];
        if (++count === EVENTS) break;
      }
    });
  };
  const rows = await compareWithLibrary([
    ["events into a stream, each acknowledged", storeByBus, storeByLibrary],
    ["replay of a stream", replayByBus, replayByLibrary],
  ]);
  await manager.streams.delete(STREAM);
  await sender.close();
  return rows;
}

/** Returns headers with the format, so that the library sends the same bytes as a bus. */
function createHeaders(): MsgHdrs {
  const created = headers();
  created.set(FORMAT_HEADER, `${FORMAT}`);
  return created;
}

async function publishByLibrary(connection: NatsConnection, nextMessageId: () => string): Promise<void> {
  const stream = jetstream(connection);
  for (let sent = 0; sent < EVENTS; sent += BATCH_SIZE) {
    await Promise.all(
      Array.from(
        { length: BATCH_SIZE },
        () => stream.publish("kept.color.red", PAYLOAD, { msgID: nextMessageId(), headers: createHeaders() }),
      ),
    );
  }
}
