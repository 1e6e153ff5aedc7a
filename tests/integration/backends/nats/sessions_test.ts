/** The sessions of MQTT clients on NATS. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { SessionRecords } from "../../../../lib/backends/nats/sessions/session_records.ts";
import { serveMqtt } from "../../../../lib/servers/mqtt/mod.ts";
import { connect, createChange, testSessionRules } from "../../../backends/store/sessions_suite.ts";
import { DURABLE, PacketClient } from "../../../servers/mqtt/packet_client.ts";
import { testStoredSessions } from "../../../servers/mqtt/stored_sessions_suite.ts";
import { until } from "../../../support/deadline.ts";
import { ollie, succeed } from "../../../support/ollie.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { NatsServer } from "./nats_server.ts";

const startServer = (config?: string) => NatsServer.start({ jetStream: true, config });

testSessionRules((name, run) =>
  Deno.test(`on NATS, ${name}`, async () => {
    await using nats = await startServer();
    await using bus = await openRawBus(nats.url());
    assert(bus.sessions !== undefined);
    await using server = await bus.sessions.addServer();
    await run(server, bus.sessions);
  })
);

testStoredSessions("NATS", async (resources) => openRawBus(resources.use(await startServer()).url()));

Deno.test("ollie sessions lists and deletes the sessions of one bus on NATS", async () => {
  await using nats = await startServer();
  await nats.administer(({ streams }) => streams.add({ name: "both", subjects: ["one.>", "two.>"] }));
  assert.equal(await succeed("sessions", nats.url("one")), "");
  for (const prefix of ["one", "two"]) {
    await using bus = await openRawBus(nats.url(prefix));
    await using served = await serveMqtt(bus, { port: 0 });
    using client = await PacketClient.connect(served.url, DURABLE);
    await client.subscribe(`${prefix}/#`);
  }
  assert.match(await succeed("sessions", nats.url("one")), /^durable\t\t\S+Z\t\S+Z\tone\/#\n$/);
  assert.equal((await ollie(["sessions", "delete", nats.url("one"), "durable"])).code, 0);
  assert.equal(await succeed("sessions", nats.url("one")), "");
  assert.match(await succeed("sessions", nats.url("two")), /\ttwo\/#\n$/);
});

Deno.test("a share keeps its state if its server dies between the write of the session and its own", async () => {
  await using nats = await startServer();
  await using bus = await openRawBus(nats.url());
  assert(bus.sessions !== undefined);
  await using first = await bus.sessions.addServer();
  await using second = await bus.sessions.addServer();
  const request = await connect(first);
  const change = createChange(request, { subscriptions: [{ filter: "$share/s/a", options: "{}", share: "s" }] });
  await first.save([change], [{ name: "s", state: "7", lease: request.lease }], true);
  {
    using _death = replaceMethod(SessionRecords.prototype, "write", () => Promise.reject(new Error("killed")));
    await assert.rejects(first.save([change], [{ name: "s", state: "8", previous: "7", lease: request.lease }], true));
  }
  await connect(second);
  assert.equal(await second.readShare("s"), "8");
  await second.save([], [{ name: "s", state: "9", previous: "8" }], true);
  await connect(first);
  assert.equal(await first.readShare("s"), "9");
});

const DENIED = ["$JS.API.STREAM.CREATE.ollie-sessions", "$JS.API.STREAM.MSG.GET.ollie-sessions", "_ollie.sessions.>"];

for (const subject of DENIED) {
  Deno.test(`a server that may not use ${subject} reports that it keeps sessions in memory`, async () => {
    await using nats = await startServer(
      `authorization { users = [{ user: me, password: x, permissions: { publish: { deny: "${subject}" } } }] }`,
    );
    await using bus = await openRawBus(nats.url().replace("//", "//me:x@"), { log() {} });
    const lines: string[] = [];
    await using served = await serveMqtt(bus, { port: 0, log: (line) => lines.push(line) });
    assert.match(lines.join("\n"), /^MQTT sessions end when this server stops: .*sessions/);
    using client = await PacketClient.connect(served.url, DURABLE);
    assert.match(client.connackReason ?? "", /ends when the server stops/);
  });
}

Deno.test("a session that outgrows max_payload loses only its last change", async () => {
  await using nats = await startServer("max_payload: 4096");
  const lines: string[] = [];
  await using bus = await openRawBus(nats.url(), { log: (line) => lines.push(line) });
  await using served = await serveMqtt(bus, { port: 0, log() {} });
  using first = await PacketClient.connect(served.url, DURABLE);
  await first.subscribe("a");
  const subscriptions = Array.from({ length: 500 }, () => ({ topic: `a/${crypto.randomUUID()}`, qos: 1 as const }));
  await first.send({ cmd: "subscribe", messageId: 9, subscriptions });
  await assert.rejects(first.next("suback"));
  assert.match(lines.join("\n"), /cannot save the session of "durable": .*raise max_payload/);
  await bus.publish("a", "kept");
  using second = await PacketClient.connect(served.url, DURABLE);
  assert.deepEqual(await second.texts(1), ["kept"]);
});

Deno.test("a server closes its connections and goes on when an operator removes the stream of the sessions", async () => {
  await using nats = await startServer();
  await using bus = await openRawBus(nats.url());
  await using served = await serveMqtt(bus, { port: 0, log() {} });
  using first = await PacketClient.connect(served.url, DURABLE);
  await nats.administer(({ streams }) => streams.delete("ollie-sessions"));
  await first.next("disconnect");
  using second = await PacketClient.connect(served.url, DURABLE);
  await second.subscribe("a");
  await until("the session", async () => (await bus.sessions?.list())?.length === 1);
});
