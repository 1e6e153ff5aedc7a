/**
 * NATS as a backend. Compares a bus with the client library alone, which sends and receives the same messages, and a
 * hub on NATS with the same hub on `mem:`. Also measures a link from a directory to a stream.
 */
import { connect, headers, type NatsConnection } from "@nats-io/transport-node";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { NatsBus } from "../../lib/backends/nats/nats_bus.ts";
import { RawWebSocket } from "../../tests/hub/raw_websocket.ts";
import { Running } from "../../tests/support/ollie.ts";
import {
  againstLibrary,
  againstMemory,
  AT_ONCE,
  EVENTS,
  PAYLOAD,
  publishAll,
  receiveAll,
  ROUNDS,
  startHub,
} from "./backend.ts";
import { sleep } from "./interrupt.ts";
import { inTurn, perSecond, type Row, timed } from "./measure.ts";
import { NatsServer } from "./nats_server.ts";
import { need } from "./peers.ts";
import { fill } from "./publisher.ts";
import { buildWsload } from "./wsload.ts";

const STREAM = "BENCH";

/** Runs all benchmarks of NATS. */
export async function nats(scratch: string): Promise<Row[]> {
  need("nats-server");
  const wsload = await buildWsload(scratch);
  await using server = await NatsServer.start(scratch);
  return [
    ...await buses(server.address),
    await againstMemory(wsload, "--stream", "HUB", "--create-stream", `nats://${server.address}/hub`),
    ...await measureSelectiveHubs(server.address),
    await link(server.address, scratch),
  ];
}

/** Measures the CPU time of hubs for each event of a stream with 100 first segments. No client receives these events. */
async function measureSelectiveHubs(address: string): Promise<Row[]> {
  await using stack = new AsyncDisposableStack();
  const url = `nats://${address}/segments`;
  const bus = stack.use(new NatsBus(url, { createStream: true }));
  const start = async (filter?: string) => {
    const hub = stack.use(await startHub("--create-stream", url));
    if (filter === undefined) return { hub };
    const client = stack.use(await RawWebSocket.connect(hub.port));
    await client.subscribe(filter);
    return { hub, client };
  };
  const hubs = [await start("*.end"), await start("s0.end"), await start()];
  const publishRound = async () => {
    for (let sent = 0; sent < EVENTS; sent += AT_ONCE) {
      await Promise.all(Array.from({ length: AT_ONCE }, (_, i) => bus.publish(`s${i % 100}.x`, PAYLOAD)));
    }
    await bus.publish("s0.end", "");
    for (const { client } of hubs) await client?.hear();
  };
  await publishRound();
  const before = hubs.map(({ hub }) => hub.cpu);
  for (let round = 0; round < ROUNDS; round++) await publishRound();
  const [all, some, none] = hubs.map(({ hub }, i) => (hub.cpu - before[i]) * 1000 / (ROUNDS * EVENTS));
  const against = ["it reads all", all] as const;
  return [
    { what: "a hub reads 1 of 100 segments: CPU an event", unit: "µs", value: some, against },
    { what: "the same without a client", unit: "µs", value: none, against },
  ];
}

/** Measures `ollie link --cursor` from a directory of stored events. */
async function link(address: string, scratch: string): Promise<Row> {
  const source = `${scratch}/bus`;
  await fill(source, EVENTS);
  const connection = await connect({ servers: address });
  const { streams } = await jetstreamManager(connection);
  const [value] = await inTurn(3, async (round) => {
    const name = `link${round}`;
    await streams.add({ name, subjects: [`${name}.>`] });
    const args = ["--cursor", `${scratch}/${name}`, "--stream", name, source, `nats://${address}/${name}`];
    return await perSecond(EVENTS, async () => {
      await using _ = await Running.link(...args);
      while ((await streams.info(name)).state.messages < EVENTS) await sleep(20);
    });
  });
  await connection.close();
  return { what: "`ollie link` from a directory to a stream", unit: "/s", value };
}

async function buses(address: string): Promise<Row[]> {
  const [one, other] = [await connect({ servers: address, noAsyncTraces: true }), await connect({ servers: address })];
  const manager = await jetstreamManager(one);
  await manager.streams.add({ name: STREAM, subjects: ["kept.>"] });
  await using live = new NatsBus(`nats://${address}/live`);
  await using liveToo = new NatsBus(`nats://${address}/live`);
  await using kept = new NatsBus(`nats://${address}/kept`, { stream: STREAM });
  let marks = 0;
  const mark = () => `2026-11-30T12:34:56.${String(++marks).padStart(9, "0")}Z-0123456789abc`;

  const throughBus = async () => {
    const events = liveToo.subscribe("color.*");
    await events.ready;
    return await timed(() => Promise.all([publishAll(live), receiveAll(events)]));
  };
  const throughLibrary = async () => {
    const messages = other.subscribe("live.color.*", { max: EVENTS });
    await other.flush();
    return await timed(() =>
      Promise.all([
        (async () => {
          for (let sent = 0; sent < EVENTS;) {
            for (const until = sent + AT_ONCE; sent < until; sent++) {
              const marked = headers();
              marked.set("Nats-Msg-Id", mark());
              one.publish("live.color.red", PAYLOAD, { headers: marked });
            }
            await one.flush();
          }
        })(),
        (async () => {
          for await (const { headers, subject, data } of messages) void [headers?.get("Nats-Msg-Id"), subject, data];
        })(),
      ])
    );
  };
  const keptByBus = () => timed(() => publishAll(kept));
  const keptByLibrary = () => timed(() => publishByLibrary(one, mark));
  const replayed = async () => {
    await using events = kept.subscribe("color.*", { from: "start" });
    return await timed(() => receiveAll(events));
  };
  const replayedByLibrary = async () => {
    const consumer = await jetstream(one).consumers.get(STREAM);
    return await timed(async () => {
      let count = 0;
      for await (const { headers, subject, data, seq } of await consumer.consume({ max_messages: 1000 })) {
        void [headers?.get("Nats-Msg-Id"), subject, data, seq];
        if (++count === EVENTS) break;
      }
    });
  };
  const rows = await againstLibrary([
    ["events from publisher to subscriber", throughBus, throughLibrary],
    ["events into a stream, each acknowledged", keptByBus, keptByLibrary],
    ["replay of a stream", replayed, replayedByLibrary],
  ]);
  await manager.streams.delete(STREAM);
  await Promise.all([one.close(), other.close()]);
  return rows;
}

async function publishByLibrary(connection: NatsConnection, mark: () => string): Promise<void> {
  const stream = jetstream(connection);
  for (let sent = 0; sent < EVENTS; sent += AT_ONCE) {
    await Promise.all(
      Array.from({ length: AT_ONCE }, () => stream.publish("kept.color.red", PAYLOAD, { msgID: mark() })),
    );
  }
}
