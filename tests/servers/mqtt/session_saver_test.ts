/** When a server saves the sessions of its connected clients, and what it does if a save fails or finds one lost. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { SessionKeeper } from "../../../lib/servers/mqtt/session_keeper.ts";
import { WatchedDisk } from "../../backends/store/watched_disk.ts";
import { recordSteps } from "../../support/disk_steps.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { type Connect, DURABLE, PacketClient } from "./packet_client.ts";

const SHARED = "$share/s/a";

/** A client whose session is not stored. */
const BRIEF = { clientId: "brief", properties: {} };

/** Asks for no retained messages, since the end of their search causes another save. */
const LIVE_ONLY = { qos: 1, rh: 2 } as const;

/** Servers on a SQLite bus, whose periodic saves run only when a test calls for one. */
class Scene extends AsyncDisposableStack {
  readonly disk = this.use(new WatchedDisk());
  readonly bus = this.use(new SqliteBus(`${this.use(temporaryDirectory()).path}/bus.db`));
  /** Runs the periodic save of the last server. */
  tick!: () => Promise<void>;
  #url = "";

  constructor() {
    super();
    const { tick } = SessionKeeper.prototype;
    const capture = (keeper: SessionKeeper) => Promise.resolve(void (this.tick = tick.bind(keeper)));
    this.use(replaceMethod(SessionKeeper.prototype, "tick", function (this: SessionKeeper) {
      return capture(this);
    }));
  }

  /** Starts a server. It knows only what the last one has saved, as if that had been killed. */
  async addServer(): Promise<void> {
    this.#url = this.use(await serveMqtt(this.bus, { port: 0, log() {} })).url;
  }

  async connect(fields?: Connect): Promise<PacketClient> {
    return this.use(await PacketClient.connect(this.#url, { ...DURABLE, ...fields }));
  }

  async subscribe(filter: string, fields?: Connect): Promise<PacketClient> {
    const client = await this.connect(fields);
    await client.subscribe(filter, LIVE_ONLY);
    return client;
  }

  /** Returns the commits that have ended when an action resolves. */
  async recordCommits(action: () => Promise<unknown>): Promise<string[]> {
    const { length } = this.disk.commits;
    await action();
    return this.disk.commits.slice(length);
  }

  /** Publishes an event, and returns the first message of a client that then resumes its session at a new server. */
  async resumeElsewhere(payload: string): Promise<string> {
    await this.addServer();
    await this.bus.publish("a", payload);
    const client = await this.connect();
    // A test whose message is lost then fails at once.
    await this.bus.publish("a", "live");
    return (await client.texts(1))[0];
  }
}

function test(name: string, run: (scene: Scene) => Promise<void>): void {
  Deno.test(name, async () => {
    await using scene = new Scene();
    await scene.addServer();
    await run(scene);
  });
}

/** Acknowledges the next message, and waits until the server has handled that. */
async function acknowledge(client: PacketClient): Promise<void> {
  await client.send({ cmd: "puback", messageId: (await client.next("publish")).messageId, reasonCode: 0 });
  await client.ping();
}

async function unsubscribe(client: PacketClient, filter: string): Promise<void> {
  await client.send({ cmd: "unsubscribe", messageId: ++client.lastId, unsubscriptions: [filter] });
  await client.next("unsuback");
}

test("a server syncs a session before the packet that confirms its change", async (scene) => {
  const client = await scene.connect();
  assert.deepEqual(await scene.recordCommits(() => client.subscribe("a", LIVE_ONLY)), ["synced"]);
  assert.deepEqual(await scene.recordCommits(() => unsubscribe(client, "a")), ["synced"]);
});

test("a periodic save stores the progress of a session without a sync", async (scene) => {
  const client = await scene.subscribe("a");
  await scene.bus.publish("a", "acknowledged");
  await acknowledge(client);
  assert.deepEqual(await scene.recordCommits(scene.tick), ["not synced"]);
  assert.equal(await scene.resumeElsewhere("next"), "next");
});

test("a periodic save begins no transaction when no session has changed", async (scene) => {
  await scene.subscribe("a");
  assert.deepEqual(await recordSteps("/", scene.tick), []);
});

test("the next periodic save repeats one that has failed", async (scene) => {
  const client = await scene.subscribe("a");
  await scene.bus.publish("a", "acknowledged");
  await acknowledge(client);
  scene.disk.plan("no memory", [true]);
  assert.deepEqual(await scene.recordCommits(scene.tick), []);
  await scene.tick();
  assert.equal(await scene.resumeElsewhere("next"), "next");
});

test("a server closes a connection without a SUBACK when the save fails", async (scene) => {
  const client = await scene.connect();
  scene.disk.plan("no memory", [true]);
  await assert.rejects(client.subscribe("a"), /closed the connection before a suback/);
});

test("a server stores the subscriptions and the end of a connection after their saves have failed", async (scene) => {
  const client = await scene.subscribe("a");
  scene.disk.plan("no memory", [true, true, true]);
  await assert.rejects(unsubscribe(client, "a"));
  // A new connection waits for the save of the end, and then retries it.
  await assert.rejects(scene.connect());
  await scene.tick();
  const [{ filters, disconnected }] = await scene.bus.sessions.list();
  assert.deepEqual([filters, disconnected !== undefined], [[], true]);
});

test("a server confirms no change of a session that an operator has deleted", async (scene) => {
  const client = await scene.connect();
  await scene.bus.sessions.delete({ user: "", client: DURABLE.clientId });
  await assert.rejects(client.subscribe("a"), /closed the connection before a suback/);
});

test("a periodic save disconnects only the client whose session is lost", async (scene) => {
  const [kept, lost] = [await scene.subscribe("a"), await scene.subscribe("a", { clientId: "lost" })];
  await scene.bus.publish("a", "");
  for (const client of [kept, lost]) await acknowledge(client);
  await scene.bus.sessions.delete({ user: "", client: "lost" });
  await scene.tick();
  await kept.ping();
  await assert.rejects(lost.ping());
});

test("a server stores the position of a shared subscription when a stored session joins it", async (scene) => {
  await scene.subscribe(SHARED, BRIEF);
  await scene.tick();
  await scene.subscribe(SHARED);
  assert.equal(await scene.resumeElsewhere("missed"), "missed");
});

test("a save of a shared subscription includes the messages in flight of its other clients", async (scene) => {
  const other = await scene.subscribe(SHARED, { clientId: "other" });
  const client = await scene.subscribe(SHARED);
  await scene.bus.publishBatch([{ topic: "a", payload: "in flight" }, { topic: "a", payload: "in flight" }]);
  await Promise.all([client.texts(1), other.texts(1)]);
  await other.subscribe("b", LIVE_ONLY);
  assert.equal(await scene.resumeElsewhere("next"), "in flight");
});

test("a periodic save stores the position of a shared subscription whose stored sessions sleep", async (scene) => {
  await (await scene.subscribe(SHARED)).disconnect();
  const brief = await scene.subscribe(SHARED, BRIEF);
  await scene.bus.publish("a", "taken");
  await acknowledge(brief);
  await scene.tick();
  assert.equal(await scene.resumeElsewhere("next"), "next");
});

test("a server stores a share before a client without a session gets its message with QoS 2", async (scene) => {
  await (await scene.subscribe(SHARED)).disconnect();
  const brief = await scene.connect(BRIEF);
  await brief.subscribe(SHARED, { qos: 2 });
  await scene.bus.publish("a", "once", { headers: { "mqtt-qos": "2" } });
  await brief.texts(1);
  assert.equal(await scene.resumeElsewhere("next"), "next");
});

test("the next periodic save repeats the position of a share whose save has failed", async (scene) => {
  await (await scene.subscribe(SHARED)).disconnect();
  const brief = await scene.subscribe(SHARED, BRIEF);
  await scene.bus.publish("a", "taken");
  await acknowledge(brief);
  scene.disk.plan("no memory", [true]);
  await scene.tick();
  await scene.tick();
  assert.equal(await scene.resumeElsewhere("next"), "next");
});
