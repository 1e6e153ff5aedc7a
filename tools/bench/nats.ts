/**
 * NATS as a backend. Compares a bus with the client library alone, which sends and receives the same messages, and a
 * hub on NATS with the same hub on `mem:`.
 */
import { connect, headers, type NatsConnection } from "@nats-io/transport-node";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { NatsBus } from "../../lib/backends/nats/nats_bus.ts";
import { againstLibrary, AT_ONCE, EVENTS, hubOn, PAYLOAD, publishAll, receiveAll } from "./backend.ts";
import { type Row, temporaryDirectory, timed } from "./measure.ts";
import { NatsServer } from "./nats_server.ts";
import { has } from "./server.ts";

const STREAM = "BENCH";

/** Runs all benchmarks of NATS. */
export async function nats(): Promise<Row[]> {
  if (!has("nats-server")) {
    console.error("skipped NATS: it needs nats-server");
    return [];
  }
  using directory = temporaryDirectory();
  await using server = await NatsServer.start(directory.path);
  return [
    ...await buses(server.address),
    ...await hubOn(
      "NATS, with a stream",
      ["--stream", "HUB", "--create-stream", `nats://${server.address}/hub`],
      directory.path,
    ),
  ];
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
    ["NATS: events of 100 bytes from one program to another", throughBus, throughLibrary],
    ["NATS: the same into a stream, each acknowledged, 1,000 at a time", keptByBus, keptByLibrary],
    ["NATS: replay of a stream", replayed, replayedByLibrary],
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
