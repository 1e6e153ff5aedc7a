/** The answers to the messages of a client of version 5, and the identifiers that they free. */
import assert from "node:assert/strict";
import { RefusedEventError } from "../../../lib/platform/errors/bus_error.ts";
import { BusError } from "../../../mod.ts";
import { awaitReady, takeTexts } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { PacketClient } from "./packet_client.ts";
import { serveMemory } from "./served_directory.ts";

const MESSAGE = { cmd: "publish", payload: "", qos: 1, dup: false, retain: false } as const;

Deno.test("the server answers each message with its own result, in order, once the bus has returned that", async () => {
  await using served = await serveMemory();
  const commit = Promise.withResolvers<void>();
  using _ = replaceMethod(served.bus, "publishBatch", async (events) => {
    await commit.promise;
    return events.map(({ topic }) => topic === "stored" ? { id: "1", time: "" } : new RefusedEventError("too long"));
  });
  using client = await PacketClient.connect(served.url);
  // The server refuses the topic "#" without asking the bus.
  await client.send(
    { ...MESSAGE, topic: "stored", qos: 0 },
    ...["stored", "refused", "#"].map((topic, index) => ({ ...MESSAGE, topic, messageId: index + 1 })),
  );
  assert.equal(await client.ping(), 0);
  commit.resolve();
  for (const expected of [[1, true], [2, false], [3, false]]) {
    const { messageId, reasonCode } = await client.next("puback");
    assert.deepEqual([messageId, reasonCode === 0], expected);
  }
  assert.equal(await client.ping(), 0, "the message of quality 0 has an answer");
});

Deno.test("the server disconnects a publisher while its bus is unavailable, so that it retries", async () => {
  await using served = await serveMemory({ log() {} });
  using _ = replaceMethod(served.bus, "publishBatch", () => Promise.resolve([new BusError("unavailable", "no route")]));
  using client = await PacketClient.connect(served.url);
  await assert.rejects(client.publish("a", "x"), /has closed the connection before a puback/);
});

Deno.test("the identifier of a message of quality 2 is free after its refusal, and after its release", async () => {
  await using served = await serveMemory();
  await using events = await awaitReady(served.bus.subscribe(">"));
  using client = await PacketClient.connect(served.url);
  const fields = { qos: 2, messageId: 7 } as const;
  await assert.rejects(client.publish("#", "refused", fields), { actual: 0x90 });
  for (const text of ["first", "second"]) {
    await client.publish("a", text, fields);
    await client.send({ cmd: "pubrel", messageId: 7, reasonCode: 0 });
    await client.next("pubcomp");
  }
  await served.bus.publish("a", "last");
  assert.deepEqual(await takeTexts(events, 3), ["first", "second", "last"]);
});

Deno.test("the server sends no PUBREL for a message that its client refuses", async () => {
  await using served = await serveMemory();
  using client = await PacketClient.connect(served.url);
  await client.subscribe("a");
  await client.publish("a", "x", { qos: 2 });
  await client.send({ cmd: "pubrec", messageId: (await client.next("publish")).messageId, reasonCode: 0x80 });
  assert.equal(await client.ping(), 0);
});
