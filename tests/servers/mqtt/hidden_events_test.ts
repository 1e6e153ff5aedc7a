/** The events that a client must not receive, although one of its filters matches them, or once did. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import mqtt from "mqtt-packet";
import { Access } from "../../../lib/servers/hub/mod.ts";
import { type Served, Tokens } from "../../../lib/servers/mqtt/mod.ts";
import { ANN, publishHiddenAndVisible } from "../shared/hidden_events.ts";
import { type Connect, DURABLE, PacketClient } from "./packet_client.ts";
import { ending, open } from "./raw_client.ts";
import { serveDirectory, serveMemory } from "./served_directory.ts";

const withToken = (token: string, fields: Connect = {}) => ({ ...fields, username: "x", password: Buffer.from(token) });

/** Returns the topics of the next messages, up to and including `garden`, with their labels. */
async function readThroughGarden(client: PacketClient): Promise<string[]> {
  const received = [];
  for (let message; (message = await client.next("publish")).topic !== "garden";) {
    received.push(`${message.topic.split("/")[0]} ${JSON.parse(`${message.payload}`).label}`);
  }
  return received;
}

Deno.test("a client receives only the events that it may read, live and again under a narrower token", async () => {
  const authenticate = (token: string) =>
    Promise.resolve(token === "full" ? Access.full({ name: "ann" }) : new Access(ANN));
  for (const firstToken of ["full", "narrow"]) {
    await using served = await serveDirectory({ tokens: { authenticate }, log() {} });
    using first = await PacketClient.connect(served.url, withToken(firstToken, DURABLE));
    for (const filter of ["reply/+", "ollie/job/+/+", "garden"]) assert.equal(await first.subscribe(filter), 2);
    await publishHiddenAndVisible(served.bus);
    const live = await readThroughGarden(first);
    if (firstToken === "narrow") assert.deepEqual(live, ["reply visible", "ollie visible"]);
    // The client has acknowledged none of them.
    using second = await PacketClient.connect(served.url, withToken("narrow", DURABLE));
    assert.deepEqual(await readThroughGarden(second), ["reply visible", "ollie visible"]);
  }
});

Deno.test("a session that resumes under a narrower token gets nothing of the filters that it has lost", async () => {
  await using served = await serveDirectory({ tokens: await Tokens.parse("wide ann sub=>\nnarrow ann sub=garden") });
  using first = await PacketClient.connect(served.url, withToken("wide", DURABLE));
  for (const filter of ["garden", "hr"]) await first.subscribe(filter);
  await served.bus.publish("hr", "in flight");
  await first.texts(1);
  await first.disconnect();
  await served.bus.publish("hr", "missed");
  using second = await PacketClient.connect(served.url, withToken("narrow", DURABLE));
  for (const topic of ["hr", "garden"]) await served.bus.publish(topic, topic);
  assert.deepEqual([second.isSessionPresent, await second.texts(1)], [true, ["garden"]]);
});

Deno.test("a client is disconnected when its token loses any one of its filters", async () => {
  await using served = await serveMemory({ tokens: await Tokens.parse("t ann sub=>"), log() {} });
  using client = await PacketClient.connect(served.url, withToken("t"));
  for (const filter of ["garden", "hr"]) await client.subscribe(filter);
  await served.changeTokens(await Tokens.parse("t ann sub=garden"));
  await served.bus.publish("hr", "");
  await client.send({ cmd: "pingreq" }).catch(() => {});
  await assert.rejects(client.next("pingresp"), /has closed the connection/);
});

Deno.test("a client neither closes nor resumes the session of another user or identifier", async () => {
  await using served = await serveMemory({ tokens: await Tokens.parse("a ann sub=hr\nb anna sub=hr") });
  using clients = new DisposableStack();
  const connected = [];
  // Name and identifier together spell the same twice. The server assigns an identifier in place of an empty one.
  for (const [token, clientId] of [["a", "ab"], ["b", "ab"], ["b", "b"], ["a", ""], ["a", ""]]) {
    const fields = withToken(token, { ...DURABLE, clientId, clean: clientId === "" });
    connected.push(clients.use(await PacketClient.connect(served.url, fields)));
  }
  for (const client of connected) assert.deepEqual([client.isSessionPresent, await client.ping()], [false, 0]);
});

for (const filter of ["home/#", "$share/g/home/#"]) {
  Deno.test(`${filter} leaves out "home" for a client that may read only the topics below it`, async () => {
    await using served = await serveMemory({ tokens: await Tokens.parse("a ann all\nb bob sub=home.> work=g") });
    using ann = await PacketClient.connect(served.url, withToken("a", DURABLE));
    await ann.subscribe(filter);
    await ann.disconnect();
    using bob = await PacketClient.connect(served.url, withToken("b"));
    await bob.subscribe(filter);
    for (const topic of ["home", "home.door"]) await served.bus.publish(topic, topic);
    assert.deepEqual(await bob.texts(1), ["home.door"]);
  });
}

Deno.test("the server does not publish the will of a client whose token was revoked", async () => {
  const reports: string[] = [];
  const onReport = (line: string) => void reports.push(line);
  await using served = await serveMemory({ tokens: await Tokens.parse("t ann pub=gone"), onReport, log() {} });
  const will = { topic: "gone", payload: "", properties: { willDelayInterval: 600 } };
  using client = await PacketClient.connect(served.url, withToken("t", { ...DURABLE, will }));
  await client.disconnect({ reasonCode: 0x04 });
  await served.changeTokens(await Tokens.parse("other bob all"));
  // A server that stops publishes the wills that wait.
  await served.close();
  assert.match(reports.join(), /cannot publish the will of "durable"/);
});

Deno.test("a client gets no session if it is logged out while it replaces its earlier connection", async () => {
  let logins = 0;
  // The second CONNECT waits for the will of the first connection, which is the third login.
  const authenticate = async () => {
    if (++logins === 3) await served.recheck("ann");
    return logins < 3 ? Access.full({ name: "ann" }) : undefined;
  };
  await using served: Served = await serveMemory({ tokens: { authenticate }, log() {} });
  const login = withToken("t", { clientId: "porch" });
  using _first = await PacketClient.connect(served.url, { ...login, will: { topic: "gone", payload: "" } });
  using second = await open(served.url, mqtt.generate({ clientId: "", ...login, cmd: "connect" }));
  assert.deepEqual(await ending(second), []);
});

Deno.test("the response information of a client is the inbox of its user", async () => {
  await using served = await serveMemory({ tokens: await Tokens.parse("t ann pub=ask") });
  const properties = { requestResponseInformation: true };
  using client = await PacketClient.connect(served.url, withToken("t", { properties }));
  assert.equal(client.responseInformation, new Access({ name: "ann" }).inbox.replace(".", "/"));
});
