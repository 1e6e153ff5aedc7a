import assert from "node:assert/strict";
import { NinepClient } from "../../../lib/backends/ninep/client.ts";
import { NinepError } from "../../../lib/protocols/ninep/error.ts";
import { FrameReader, FrameWriter } from "../../../lib/protocols/ninep/frames.ts";
import { NOTAG } from "../../../lib/protocols/ninep/message.ts";
import { FILE_NAMES } from "../../../lib/servers/ninep/tree/file_names.ts";
import { BusError } from "../../../mod.ts";
import { serve } from "../../servers/ninep/transcript.ts";
import { within } from "../../support/deadline.ts";

const text = (bytes: Uint8Array) => new TextDecoder().decode(bytes);
const bytes = (text: string) => new TextEncoder().encode(text);

Deno.test("a client writes a filter and reads the events that match", async () => {
  await using served = serve();
  await using client = await NinepClient.connect(`unix:${served.path}`);
  await using event = await client.open("event", "readwrite");
  await event.write(bytes("color"));
  const reading = event.read();
  // A read of 0 bytes is answered when the subscription has begun. From then on, the subscription has every event.
  await event.read({ count: 0 });
  await served.bus.publish("number", "one");
  await served.bus.publish("color", "red");
  assert.equal(text(await reading), "color red\n");
});

Deno.test("a client that aborts a read loses no event", async () => {
  await using served = serve();
  await using client = await NinepClient.connect(`unix:${served.path}`);
  await using event = await client.open("event", "read");
  for (let i = 0; i < 200; i++) {
    const stop = new AbortController();
    const aborted = event.read({ signal: stop.signal }).then(text, (error) => {
      assert.equal(error, "enough");
      return undefined;
    });
    // Both at the same time, so that either may come first.
    if (i % 2 === 0) stop.abort("enough");
    const published = served.bus.publish("n", `${i}`);
    stop.abort("enough");
    await published;
    assert.equal(await aborted ?? text(await within(event.read(), `event ${i}`)), `n ${i}\n`);
  }
});

Deno.test("each of many concurrent requests gets its own answer", async () => {
  await using served = serve();
  await using client = await NinepClient.connect(`unix:${served.path}`);
  const files = await Promise.all(Array.from({ length: 300 }, () => client.open("event", "readwrite")));
  await Promise.all(files.map((file, i) => file.write(bytes(`n.${i}`))));
  const reads = files.map((file) => file.read());
  await Promise.all(files.map((file) => file.read({ count: 0 })));
  for (let i = files.length - 1; i >= 0; i--) await served.bus.publish(`n.${i}`, `${i}`);
  assert.deepEqual((await Promise.all(reads)).map(text), files.map((_, i) => `n.${i} ${i}\n`));
  assert.equal(served.tree.counters.subscriptions, 300);
  await Promise.all(files.map((file) => file.close()));
  assert.equal(served.tree.counters.subscriptions, 0);
  assert.equal(served.server.fids, 1);
});

Deno.test("a request that the server refuses rejects, and the connection continues", async () => {
  await using served = serve();
  await using client = await NinepClient.connect(`unix:${served.path}`);
  await assert.rejects(
    client.open("nothing", "read"),
    new NinepError("No such file or directory", 0, { code: "not-found" }),
  );
  await assert.rejects(client.open("event/event", "read"), /No such file or directory|Not a directory/);
  await assert.rejects(client.open("event", "write"), /to publish, write to "pub"/);
  assert.equal(served.server.fids, 1);
  const names = (await client.list("/")).map(({ name }) => name);
  assert.deepEqual(names, FILE_NAMES);
  assert.equal((await client.stat("pub")).mode, 0o222);
});

Deno.test("waiting requests reject when the server closes the connection", async () => {
  await using served = serve();
  await using client = await NinepClient.connect(`unix:${served.path}`);
  const event = await client.open("event", "read");
  const waiting = event.read().catch((error) => error);
  await event.read({ count: 0 });
  await served.server.close();
  const error = await waiting;
  assert(error instanceof NinepError || error instanceof BusError);
  assert.match(error.message, /the server is ending/);
  await assert.rejects(event.read(), BusError);
});

Deno.test("a client splits a long write into messages", async () => {
  await using served = serve("mem", { maxMessageBytes: 8192 });
  await using client = await NinepClient.connect(`unix:${served.path}`);
  await using events = served.bus.subscribe(">");
  const long = "x".repeat(100_000);
  const pub = await client.open("pub", "write");
  await pub.write(bytes(`long ${long}\nshort y\n`));
  await pub.close();
  assert.equal(text((await events.next()).value!.payload), long);
  assert.equal(text((await events.next()).value!.payload), "y");
});

Deno.test("a client reports a missing server, and a server that does not speak 9P", async () => {
  await assert.rejects(
    NinepClient.connect("unix:/nothing/here"),
    /cannot connect to unix:\/nothing\/here: no such file/,
  );
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const accepting = listener.accept().then(async (connection) => {
    await connection.write(bytes("220 mail.example.org ESMTP\r\n"));
    connection.close();
  });
  await assert.rejects(NinepClient.connect(`tcp:127.0.0.1:${listener.addr.port}`), BusError);
  await accepting;
});

Deno.test("a client gives up a server that does not answer, or is silent later", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const address = `tcp:127.0.0.1:${listener.addr.port}`;
  const silence = {
    message: `the connection to ${address} ended: it does not answer; check the address, and the log of the server`,
  };
  await assert.rejects(NinepClient.connect(address, undefined, 1), silence);
  (await listener.accept()).close();

  const connecting = NinepClient.connect(address);
  using connection = await listener.accept();
  const input = new FrameReader(connection, 8192);
  const output = new FrameWriter(connection, () => {});
  await input.fill();
  output.send({ type: "Rversion", tag: NOTAG, msize: 8192, version: "9P2000" });
  input.take();
  await input.fill();
  output.send({ type: "Rattach", tag: 0, qid: { type: 0, version: 0, path: 0n } });
  await using client = await connecting;
  client.startHeartbeat(1);
  await assert.rejects(client.stat("event"), silence);
});
