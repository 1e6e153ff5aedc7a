/** The clients of a shared subscription divide its messages. */
import assert from "node:assert/strict";
import { Tokens } from "../../../lib/servers/mqtt/mod.ts";
import { Buffer } from "node:buffer";
import { DURABLE, PacketClient } from "./packet_client.ts";
import { serveDirectory, serveMemory } from "./served_directory.ts";

const JOBS = "$share/workers/job/+";

Deno.test("the clients of a shared subscription take turns, and get no retained messages", async () => {
  await using served = await serveMemory();
  await served.bus.publish("job.a", "old", { headers: { retain: "true" } });
  using ann = await PacketClient.connect(served.url);
  using bob = await PacketClient.connect(served.url, { protocolVersion: 4 });
  using other = await PacketClient.connect(served.url);
  await ann.subscribe(JOBS);
  await bob.subscribe(JOBS);
  await other.subscribe("$share/others/job/+");
  for (const text of "1234") await served.bus.publish("job.a", text);
  assert.deepEqual([await ann.texts(2), await bob.texts(2)], [["1", "3"], ["2", "4"]]);
  assert.deepEqual(await other.texts(4), [..."1234"]);
});

Deno.test("a shared subscription has the messages of its own filter, also after a client has left it", async () => {
  await using served = await serveMemory();
  using leaving = await PacketClient.connect(served.url);
  using ann = await PacketClient.connect(served.url);
  using bob = await PacketClient.connect(served.url);
  for (const client of [leaving, ann]) await client.subscribe(JOBS);
  await bob.subscribe("$share/workers/mail/+");
  await leaving.send({ cmd: "unsubscribe", messageId: 9, unsubscriptions: [JOBS] });
  await leaving.next("unsuback");
  for (const topic of ["mail.a", "job.a"]) await served.bus.publish(topic, topic);
  assert.deepEqual([await ann.texts(1), await bob.texts(1)], [["job.a"], ["mail.a"]]);
});

Deno.test("a client without room delays no other client of its shared subscription", async () => {
  await using served = await serveMemory();
  using stuck = await PacketClient.connect(served.url, { properties: { receiveMaximum: 1 } });
  await stuck.subscribe(JOBS);
  for (const text of "123") await stuck.publish("job/a", text);
  using other = await PacketClient.connect(served.url);
  await other.subscribe(JOBS);
  assert.deepEqual([await stuck.texts(1), await other.texts(2)], [["1"], ["2", "3"]]);
});

for (const [bus, serve] of [["a directory", serveDirectory], ["mem:", serveMemory]] as const) {
  Deno.test(`on ${bus}, a shared subscription keeps its messages only while a session has it`, async () => {
    await using served = await serve();
    using away = await PacketClient.connect(served.url, DURABLE);
    await away.subscribe(JOBS);
    await away.disconnect();
    await served.bus.publish("job.a", "kept");
    using back = await PacketClient.connect(served.url, DURABLE);
    assert.deepEqual(await back.texts(1), ["kept"]);

    using clean = await PacketClient.connect(served.url, { ...DURABLE, clean: true });
    await clean.publish("job/a", "unheard");
    await clean.subscribe(JOBS);
    await clean.publish("job/a", "new");
    assert.deepEqual(await clean.texts(1), ["new"]);
  });
}

Deno.test("a token needs the permission to work in the group of a shared subscription", async () => {
  await using served = await serveMemory({ tokens: await Tokens.parse("s3cret ann sub=job.> work=workers\n") });
  using client = await PacketClient.connect(served.url, { username: "ann", password: Buffer.from("s3cret") });
  assert.equal(await client.subscribe(JOBS), 2);
  assert.equal(await client.subscribe("$share/others/job/+"), 0x87);
  assert.equal(await client.subscribe("$share/workers/#"), 0x87);
});

Deno.test("the server disconnects a client whose shared subscription has No Local", async () => {
  await using served = await serveMemory();
  using client = await PacketClient.connect(served.url);
  await client.send({ cmd: "subscribe", messageId: 1, subscriptions: [{ topic: JOBS, qos: 0, nl: true }] });
  assert.equal((await client.next("disconnect")).reasonCode, 0x82);
});

for (const [bus, serve] of [["a directory", serveDirectory], ["mem:", serveMemory]] as const) {
  for (const [kind, fields] of [["a clean session", {}], ["a lasting session", DURABLE]] as const) {
    Deno.test(`on ${bus}, a share passes on what ${kind} has not acknowledged, except with QoS 2`, async () => {
      await using served = await serve();
      using silent = await PacketClient.connect(served.url, fields);
      await silent.subscribe(JOBS);
      using other = await PacketClient.connect(served.url);
      for (const [text, qos] of [["done", 1], ["first", 1], ["exact", 2], ["second", 1]] as const) {
        await other.publish("job/a", text, { qos });
      }
      await silent.take(1);
      await silent.texts(3);
      await other.subscribe(JOBS);
      await silent.disconnect();
      assert.deepEqual(await other.take(2), ["first", "second"]);
      await other.publish("job/a", "new");
      assert.deepEqual(await other.take(1), ["new"]);
    });
  }
}
