/** The sessions and wills that a bus stores: through restarts of a server, and between two servers. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import type { RawBus } from "../../../lib/backends/mod.ts";
import { sleep } from "../../../lib/platform/async/timers.ts";
import { ClientLimiter, Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt, type ServeMqttOptions } from "../../../lib/servers/mqtt/mod.ts";
import { secondsLater } from "../../support/clock.ts";
import { until } from "../../support/deadline.ts";
import { replaceMethod } from "../../support/replace.ts";
import { type Connect, DURABLE, PacketClient } from "./packet_client.ts";

const YEAR_SECONDS = 365 * 86_400;
const WILL = { topic: "status", payload: "offline", qos: 1 } as const;
const DELAYED_WILL = { ...WILL, properties: { willDelayInterval: 60 } };

/** A bus whose server a test can replace. */
class Scene extends AsyncDisposableStack {
  bus!: RawBus;
  server!: Awaited<ReturnType<typeof serveMqtt>>;

  /** Starts a server, and leaves the last one running. */
  async addServer(options: ServeMqttOptions = {}): Promise<void> {
    this.server = this.use(await serveMqtt(this.bus, { port: 0, log() {}, ...options }));
  }

  async restart(options?: ServeMqttOptions): Promise<void> {
    await this.server.close();
    await this.addServer(options);
  }

  async connect(fields: Connect = DURABLE): Promise<PacketClient> {
    return this.use(await PacketClient.connect(this.server.url, fields));
  }

  /** Subscribes, and disconnects. */
  async sleep(filter: string, fields: Connect = DURABLE): Promise<void> {
    const client = await this.connect(fields);
    await client.subscribe(filter);
    await client.disconnect();
  }

  listTexts(topic: string): Promise<string[]> {
    return Array.fromAsync(this.bus.subscribe(topic, { from: "start", until: "now" }), (event) => event.text());
  }
}

/** Registers the tests for one kind of bus. */
export function testStoredSessions(store: string, openBus: (resources: AsyncDisposableStack) => Promise<RawBus>): void {
  function test(name: string, run: (scene: Scene) => Promise<void>): void {
    Deno.test(`on ${store}, ${name}`, async () => {
      await using scene = new Scene();
      scene.bus = scene.use(await openBus(scene));
      await scene.addServer();
      await run(scene);
    });
  }

  test("a session of version 3.1.1 gets its messages after a restart and a year", async (scene) => {
    const fields = { clientId: "door", clean: false, protocolVersion: 4 } as const;
    await scene.sleep("cmd/#", fields);
    await scene.bus.publish("cmd.door", "before");
    await scene.server.close();
    await scene.bus.publish("cmd.door", "meanwhile");
    using _ = secondsLater(YEAR_SECONDS);
    await scene.addServer();
    const client = await scene.connect(fields);
    assert.deepEqual([client.isSessionPresent, await client.texts(2)], [true, ["before", "meanwhile"]]);
  });

  test("a session of version 5 ends after the time that its client has asked for", async (scene) => {
    const fields = { ...DURABLE, properties: { sessionExpiryInterval: YEAR_SECONDS } };
    for (const [years, isPresent] of [[0, false], [0.9, true], [2, false]] as const) {
      using _ = secondsLater(years * YEAR_SECONDS);
      const client = await scene.connect(fields);
      assert.equal(client.isSessionPresent, isPresent);
      await client.disconnect();
    }
  });

  test("a clean start ends the stored session", async (scene) => {
    await scene.sleep("a");
    await (await scene.connect({ clientId: DURABLE.clientId })).disconnect();
    assert.deepEqual(await scene.bus.sessions?.list(), []);
  });

  test("a session gets a missed event that is dated after the present", async (scene) => {
    await scene.sleep("a");
    await scene.bus.publish("a", "ahead", { time: "2999-01-01T00:00:00.000000000Z" });
    await scene.restart();
    assert.deepEqual(await (await scene.connect()).texts(1), ["ahead"]);
  });

  test("the exchanges with QoS 2 go on after a restart, in both directions", async (scene) => {
    const first = await scene.connect();
    await first.subscribe("a");
    for (const text of ["received", "open"]) await first.publish("a", text, { qos: 2 });
    const [received, open] = [await first.next("publish"), await first.next("publish")];
    await first.send({ cmd: "pubrec", messageId: received.messageId, reasonCode: 0 });
    await first.next("pubrel");
    await first.send({ cmd: "pubrel", messageId: 2, reasonCode: 0 });
    await first.next("pubcomp");
    await scene.restart();

    const second = await scene.connect();
    assert.equal((await second.next("pubrel")).messageId, received.messageId);
    assert.equal((await second.next("publish")).messageId, open.messageId);
    await second.publish("a", "open", { qos: 2, messageId: 3, dup: true });
    await second.publish("a", "new", { qos: 2, messageId: 2 });
    assert.deepEqual(await scene.listTexts("a"), ["received", "open", "new"]);
  });

  test("a search for retained messages that a reconnection interrupts repeats none with QoS 2", async (scene) => {
    const fields = { ...DURABLE, properties: { ...DURABLE.properties, receiveMaximum: 2 } };
    for (const text of "123") {
      await scene.bus.publish(`r.${text}`, text, { headers: { retain: "true", "mqtt-qos": "2" } });
    }
    const first = await scene.connect(fields);
    await first.subscribe("r/#");
    await first.texts(2);
    await first.disconnect();
    assert.deepEqual(await (await scene.connect()).texts(3), ["1", "2", "3"]);
  });

  test("a server that takes a session over does not repeat its finished search for retained messages", async (scene) => {
    await scene.bus.publish("a", "retained", { headers: { retain: "true", "mqtt-qos": "0" } });
    const first = await scene.connect();
    await first.subscribe("a");
    await first.texts(1);
    await first.ping();
    await scene.addServer();
    const second = await scene.connect();
    await second.publish("a", "live");
    assert.deepEqual(await second.texts(1), ["live"]);
  });

  test("a session that resumes for the last time knows the message whose PUBREC its client has missed", async (scene) => {
    await (await scene.connect()).publish("a", "once", { qos: 2, messageId: 7 });
    await scene.addServer();
    const last = await scene.connect({ ...DURABLE, properties: {} });
    await last.publish("a", "once", { qos: 2, messageId: 7, dup: true });
    assert.deepEqual(await scene.listTexts("a"), ["once"]);
  });

  test("a route keeps its start and its end through a restart", async (scene) => {
    const fields = { ...DURABLE, properties: { ...DURABLE.properties, receiveMaximum: 1 } };
    const first = await scene.connect(fields);
    await first.subscribe("cmd/door");
    await first.disconnect();
    for (const name of ["door", "lamp", "door"]) await scene.bus.publish(`cmd.${name}`, `old ${name}`);
    const second = await scene.connect(fields);
    await second.subscribe("cmd/+");
    await second.send({ cmd: "unsubscribe", messageId: 9, unsubscriptions: ["cmd/door"] });
    await second.next("unsuback");
    await scene.restart();
    await scene.bus.publish("cmd.lamp", "new lamp");
    assert.deepEqual(await (await scene.connect()).texts(3), ["old door", "old door", "new lamp"]);
  });

  test("a sleeping client of a shared subscription gets only what the others have left", async (scene) => {
    await scene.sleep("$share/s/a");
    await scene.bus.publish("a", "taken");
    await scene.restart();
    const other = await scene.connect({});
    await other.subscribe("$share/s/a");
    assert.deepEqual(await other.take(1), ["taken"]);
    await other.disconnect();
    await scene.restart();
    await scene.bus.publish("a", "left");
    assert.deepEqual(await (await scene.connect()).texts(1), ["left"]);
  });

  test("after a restart, a session gets only what its user's token allows", async (scene) => {
    const fields = { ...DURABLE, username: "u", password: Buffer.from("s3cret") };
    await scene.restart({ tokens: await Tokens.parse("s3cret ann sub=a sub=b") });
    for (const filter of ["a", "b"]) await scene.sleep(filter, fields);
    for (const topic of ["a", "b"]) await scene.bus.publish(topic, topic);
    await scene.restart({ tokens: await Tokens.parse("s3cret ann sub=b\nother bob sub=a sub=b") });
    assert.equal((await scene.connect({ ...fields, password: Buffer.from("other") })).isSessionPresent, false);
    assert.deepEqual(await (await scene.connect(fields)).texts(1), ["b"]);
  });

  test("at a user's limit, a new session is refused, and the others stay", async (scene) => {
    const tokens = await Tokens.parse("s3cret ann sub=a\nother bob sub=a");
    await scene.restart({ tokens, limiter: new ClientLimiter({ sessions: 1 }) });
    const fields = { ...DURABLE, username: "u", password: Buffer.from("s3cret") };
    await scene.sleep("a", fields);
    await assert.rejects(scene.connect({ ...fields, clientId: "second" }), { actual: 0x97 });
    await scene.connect({ ...fields, clientId: "clean", clean: true, properties: {} });
    await scene.connect({ ...fields, password: Buffer.from("other") });
    assert.equal((await scene.connect(fields)).isSessionPresent, true);
  });

  test("a server changes no session that another server has taken over", async (scene) => {
    const stale = await scene.connect({ ...DURABLE, will: DELAYED_WILL });
    await stale.subscribe("a");
    const firstServer = scene.server;
    await scene.addServer();
    const moved = await scene.connect();
    await moved.subscribe("b");
    await stale.send({ cmd: "unsubscribe", messageId: 9, unsubscriptions: ["a"] });
    assert.notEqual((await stale.nextOfAnyType())?.cmd, "unsuback");
    await firstServer.close();
    using _ = secondsLater(100);
    await scene.restart();
    assert.deepEqual((await scene.bus.sessions?.list())?.map(({ filters }) => filters), [["a", "b"]]);
    assert.deepEqual(await scene.listTexts("status"), []);
  });

  test("a will is published once when its client moves to another server", async (scene) => {
    await scene.connect({ ...DURABLE, will: WILL });
    const firstServer = scene.server;
    await scene.addServer();
    await (await scene.connect()).publish("status", "online");
    await firstServer.close();
    assert.deepEqual(await scene.listTexts("status"), ["offline", "online"]);
  });

  test("a server that stops publishes the wills of its clients", async (scene) => {
    await scene.connect({ will: WILL });
    await scene.server.close();
    assert.deepEqual(await scene.listTexts("status"), ["offline"]);
  });

  test("a server saves the end of a connection, and publishes its will, after a fault of the disk", async (scene) => {
    const { sessions } = scene.bus;
    assert(sessions !== undefined);
    const store = await sessions.addServer();
    using _server = replaceMethod(sessions, "addServer", () => Promise.resolve(store));
    await scene.restart();
    const client = await scene.connect({ ...DURABLE, will: WILL });
    {
      using _fault = replaceMethod(store, "save", () => Promise.reject(new Error("the disk is full")));
      await client.disconnect({ reasonCode: 4 });
      await assert.rejects(scene.connect());
    }
    await until("the will", async () => (await scene.listTexts("status")).length === 1);
  });

  test("a server leaves a delayed will to the one that can check its token", async (scene) => {
    await scene.restart({ tokens: await Tokens.parse("s3cret ann pub=status") });
    const fields = { ...DURABLE, will: DELAYED_WILL, username: "u", password: Buffer.from("s3cret") };
    await (await scene.connect(fields)).disconnect({ reasonCode: 4 });
    await until("the release", async () => (await scene.bus.sessions?.list())?.[0].disconnected !== undefined);
    await scene.server.changeTokens(await Tokens.parse("other bob pub=status"));
    using _ = secondsLater(61);
    await scene.addServer();
    assert.deepEqual(await scene.listTexts("status"), []);
  });

  test("a will keeps its delay and its author through a restart", async (scene) => {
    const tokens = await Tokens.parse("s3cret ann pub=status");
    await scene.restart({ tokens });
    await scene.connect({ ...DURABLE, will: DELAYED_WILL, username: "u", password: Buffer.from("s3cret") });
    await scene.restart({ tokens });
    assert.deepEqual(await scene.listTexts("status"), []);
    using _ = secondsLater(61);
    await scene.restart({ tokens });
    const events = await Array.fromAsync(scene.bus.subscribe("status", { from: "start", until: "now" }));
    assert.deepEqual(events.map(({ headers }) => headers?.["published-by"]), ["ann"]);
  });

  test("a client that returns after a restart calls off its delayed will", async (scene) => {
    await scene.connect({ ...DURABLE, will: DELAYED_WILL });
    await scene.restart();
    await (await scene.connect()).disconnect();
    using _ = secondsLater(61);
    await scene.restart();
    assert.deepEqual(await scene.listTexts("status"), []);
  });

  test("a takeover at another server closes an idle connection", async (scene) => {
    const kinds = [DURABLE, { clientId: "brief" }];
    const old = await Promise.all(kinds.map((fields) => scene.connect(fields)));
    await scene.addServer();
    const moved = await Promise.all(kinds.map((fields) => scene.connect(fields)));
    for (const client of old) assert.equal((await client.next("disconnect")).reasonCode, 0x8e);
    for (const client of moved) await client.ping();
  });

  test("a shared message that no client has acknowledged outlasts a restart", async (scene) => {
    await scene.sleep("$share/s/a");
    const other = await scene.connect({});
    await other.subscribe("$share/s/a");
    for (const text of ["lost", "taken"]) await scene.bus.publish("a", text);
    assert.deepEqual([await other.texts(1), await other.take(1)], [["lost"], ["taken"]]);
    await other.disconnect();
    await scene.restart();
    await scene.bus.publish("a", "new");
    assert.deepEqual(await (await scene.connect()).texts(2), ["lost", "new"]);
  });

  const publishOnce = (scene: Scene, text: string) => scene.bus.publish("a", text, { headers: { "mqtt-qos": "2" } });

  test("a server that has lost a session does not move its share", async (scene) => {
    const stale = await scene.connect();
    await stale.subscribe("$share/s/a", { qos: 2 });
    const firstServer = scene.server;
    await scene.addServer();
    await (await scene.connect()).disconnect();
    await publishOnce(scene, "waits");
    await assert.rejects(stale.next("publish"));
    await firstServer.close();
    await publishOnce(scene, "next");
    assert.deepEqual(await (await scene.connect()).texts(1), ["waits"]);
  });

  test("a shared message for a lost session goes to another client", async (scene) => {
    const other = await scene.connect({ ...DURABLE, clientId: "other" });
    for (const client of [await scene.connect(), other]) await client.subscribe("$share/s/a", { qos: 2 });
    await scene.bus.sessions?.delete({ user: "", client: DURABLE.clientId });
    for (const text of ["1", "2", "3"]) await publishOnce(scene, text);
    const texts = await other.texts(2);
    await publishOnce(scene, "4");
    assert.deepEqual([...texts, ...await other.texts(1)].sort(), ["1", "2", "3"]);
  });

  test("a server closes a connection only after it has stored the withdrawal of its will", async (scene) => {
    const { sessions } = scene.bus;
    assert(sessions !== undefined);
    const store = await sessions.addServer();
    const save = store.save.bind(store);
    {
      using _server = replaceMethod(sessions, "addServer", () => Promise.resolve(store));
      await scene.restart();
    }
    const client = await scene.connect({ ...DURABLE, will: WILL });
    await scene.addServer();
    using _slow = replaceMethod(store, "save", (...changes) => sleep(100).then(() => save(...changes)));
    await client.send({ cmd: "disconnect", reasonCode: 0 });
    assert.equal(await client.nextOfAnyType(), undefined);
    await scene.connect();
    assert.deepEqual(await scene.listTexts("status"), []);
  });

  test("a retained message in flight is sent again after it was replaced", async (scene) => {
    await scene.bus.publish("lamp", "old", { headers: { retain: "true" } });
    const first = await scene.connect();
    await first.subscribe("lamp");
    const { messageId } = await first.next("publish");
    await first.disconnect();
    await scene.bus.publish("lamp", "new", { headers: { retain: "true", "mqtt-qos": "0" } });
    await scene.restart();
    const repeat = await (await scene.connect()).next("publish");
    assert.deepEqual([`${repeat.payload}`, repeat.messageId, repeat.dup, repeat.retain], [
      "old",
      messageId,
      true,
      true,
    ]);
  });

  test("a session gets no event from before its SUBSCRIBE, and each one from its absence", async (scene) => {
    await (await scene.connect({})).subscribe("other");
    await scene.bus.publish("a", "too early");
    await scene.sleep("a");
    await scene.addServer();
    await (await scene.connect({})).subscribe("other");
    await scene.bus.publish("a", "missed");
    const client = await scene.connect();
    await scene.bus.publish("a", "live");
    assert.deepEqual(await client.texts(2), ["missed", "live"]);
  });

  test("the will of a deleted session is published", async (scene) => {
    await (await scene.connect({ ...DURABLE, will: DELAYED_WILL })).disconnect({ reasonCode: 4 });
    await until("the release", async () => (await scene.bus.sessions?.list())?.[0].disconnected !== undefined);
    await scene.bus.sessions?.delete({ user: "", client: DURABLE.clientId });
    await scene.restart();
    assert.deepEqual(await scene.listTexts("status"), ["offline"]);
  });
}
