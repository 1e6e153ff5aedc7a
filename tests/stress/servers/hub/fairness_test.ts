/** A hub answers a client while others flood it. */
import assert from "node:assert/strict";
import { serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { concatBytes } from "../../../../lib/platform/encoding/bytes.ts";
import { writeAll } from "../../../servers/hub/bytes_reader.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { encodeFrame, envelopeFrame, OPCODE, RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { useTransport } from "../../../servers/hub/transport.ts";
import { until, within } from "../../../support/deadline.ts";
import { take } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

useTransport("ws");

Deno.test("a client gets its answer while ten others wait for long work", async () => {
  await using hub = await HubProcess.start();
  using quick = await RawWebSocket.connect(hub.port);
  const topic = Array.from({ length: 9000 }, (_, i) => `session.${i}.*`);
  const work = [{ type: "__subscribe", payload: { topic } }, { type: "__unsubscribe", payload: { topic } }]
    .map((envelope) => encodeFrame(envelopeFrame(envelope)));
  let done = 0;
  const others = await Promise.all(Array.from({ length: 10 }, () => RawWebSocket.connect(hub.port)));
  const working = others.map(async (other) => {
    for (const frame of work) await writeAll(other.connection, frame);
    await other.settled();
    done++;
  });
  await until("the first filters", async () => await hub.metric("subscriptions") > 0);
  await quick.settled();
  assert(done < others.length / 2, `${done} of the others were done`);
  await Promise.all(working);
  for (const other of others) other[Symbol.dispose]();
});

Deno.test("a client gets twenty answers while another sends 100,000 messages", async () => {
  await using hub = await HubProcess.start();
  using quick = await RawWebSocket.connect(hub.port);
  using busy = await RawWebSocket.connect(hub.port);
  const message = encodeFrame(envelopeFrame({ type: "__subscribe", payload: { topic: "a.*" } }));
  const messages = new Uint8Array(100_000 * message.length);
  for (let at = 0; at < messages.length; at += message.length) messages.set(message, at);
  let isDone = false;
  const working = writeAll(busy.connection, messages).then(() => busy.settled()).then(() => isDone = true);
  await until("the first message", async () => await hub.metric("subscriptions") > 0);
  for (let i = 0; i < 20; i++) await quick.settled();
  assert(!isDone, "the other client was done first");
  await working;
});

Deno.test("a client gets its answers while forty others send a megabyte of numbers each", async () => {
  await using hub = await HubProcess.start();
  using quick = await RawWebSocket.connect(hub.port);
  const payload = Array(250_000).fill(1);
  const frame = encodeFrame({ opcode: OPCODE.text, payload: JSON.stringify({ type: "n", payload, ref: 1 }) });
  const others = await Promise.all(Array.from({ length: 40 }, () => RawWebSocket.connect(hub.port)));
  let done = 0;
  const working = others.map(async (other) => {
    await writeAll(other.connection, frame);
    await other.hear();
    done++;
  });
  await Promise.any(working);
  const before = done;
  for (let i = 0; i < 3; i++) await quick.settled();
  assert(done - before < 20, `${done - before} of the others were done first`);
  await Promise.all(working);
  for (const other of others) other[Symbol.dispose]();
});

Deno.test("a hub reports the name that exceeds --limit cpu, and answers another one", async () => {
  using directory = temporaryDirectory();
  const tokens = `${directory.path}/tokens`;
  Deno.writeTextFileSync(tokens, "eve eve pub=a\nann ann pub=b\n");
  await using hub = await HubProcess.start("--tokens", tokens, "--limit", "name=eve,cpu=10");
  const connect = (token: string) => RawWebSocket.connect(hub.port, { headers: { Authorization: `Bearer ${token}` } });
  using eve = await connect("eve");
  using ann = await connect("ann");
  const pongs = concatBytes(Array<Uint8Array>(10_000).fill(encodeFrame({ opcode: OPCODE.pong })));
  let report: string | undefined;
  const reported = hub.running.stderr.next().then((line) => report = line ?? "");
  // The flood has no pauses. With them, a fast hub would spend less than a tenth of its time on it.
  const flood = async () => {
    while (report === undefined) {
      await writeAll(eve.connection, pongs);
      await ann.settled();
    }
  };
  await Promise.all([reported, flood()]);
  assert.match(report ?? "", /"eve" is limited to 10 percent of the server's time.*--limit cpu=N/);
});

Deno.test("a hub stores all events of a restricted client that leaves without reading its receipts", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus.db`);
  await using hub = await serveHub(bus, { port: 0, transport: "ws", tokens: await Tokens.parse("ann ann pub=a") });
  await using events = bus.subscribe("a");
  await events.ready;
  {
    using ann = await RawWebSocket.connect(Number(new URL(hub.url).port), { headers: { Authorization: "Bearer ann" } });
    await ann.say(...Array.from({ length: 300 }, (_, ref) => ({ type: "a", payload: "x".repeat(50), ref })));
  }
  await within(take(events, 300), "the events");
});
