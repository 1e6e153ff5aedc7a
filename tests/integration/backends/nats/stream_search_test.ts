/** A bus whose options name no stream finds the one that stores its prefix, or creates it. */
import assert from "node:assert/strict";
import type { StreamConfig } from "../../../../lib/backends/nats/library.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { HubBus, openRawBus, type RawBus } from "../../../../lib/backends/mod.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { decodePayloads, REJECT_ON_LOSS, take, takeJob, takeTexts } from "../../../support/reading.ts";
import { NatsServer, type NatsServerOptions } from "./nats_server.ts";

const FAR = "2999-12-24";
const STORED_ID = /^\d+-[0-9a-z]+$/;

/** Runs a test on a new server, with a bus that has the prefix `app` and has yet to connect. */
function test(
  name: string,
  run: (bus: RawBus, server: NatsServer) => Promise<void>,
  options: NatsServerOptions = { jetStream: true },
): void {
  Deno.test(name, async () => {
    await using server = await NatsServer.start(options);
    await using bus = await openRawBus(server.url("app"));
    await run(bus, server);
  });
}

function addStream(server: NatsServer, name: string, subject: string, more: Partial<StreamConfig> = {}): Promise<void> {
  return server.administer(({ streams }) => streams.add({ name, subjects: [subject], ...more }));
}

async function storedTexts(bus: RawBus): Promise<(string | undefined)[]> {
  return decodePayloads(await take(bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start", until: "now" }), Infinity));
}

/** Checks that a bus refuses to publish and to subscribe. */
async function checkRefused(address: string, code: string, message: RegExp): Promise<void> {
  await using bus = await openRawBus(address);
  await assert.rejects(bus.publish("a.b", "x"), { code, message });
  await assert.rejects(bus.subscribe(">").ready, { code, message });
}

test("a bus finds its stream for each call that is its first", async (_, server) => {
  await addStream(server, "OTHER", "other.>");
  await addStream(server, "EVENTS", "app.>");
  const first = async <Result>(call: (bus: RawBus) => Promise<Result>) => {
    await using fresh = await openRawBus(server.url("app"));
    return await call(fresh);
  };
  assert.match((await first((bus) => bus.publish("n", "1"))).id, STORED_ID);
  assert.deepEqual(await first(storedTexts), ["1"]);
  assert.equal((await first((bus) => takeJob(bus.work("g")))).text(), "1");
  assert.deepEqual((await first(async (bus) => await bus.groups?.list()))?.map(({ name }) => name), ["g"]);
  const delaying = first((bus) => bus.publish("n", "2", { due: FAR }));
  const ids = [];
  if (NatsServer.hasSchedules) ids.push((await delaying).id);
  else await assert.rejects(delaying, /cannot publish "n" later: .* runs NATS 2\..*; use NATS 2\.14 or later/);
  assert.deepEqual((await first(async (bus) => await bus.later?.list()))?.map(({ id }) => id), ids);
  await using named = new NatsBus(server.url("app"), { stream: "EVENTS" });
  assert.equal(await first((bus) => bus.identity()), await named.identity());
});

test("a bus finds a stream that also stores other prefixes", async (_, server) => {
  await addStream(server, "EVENTS", "all.>");
  await using one = await openRawBus(server.url("all.one"));
  await using two = await openRawBus(server.url("all.two"));
  await Promise.all([one.publish("n", "1"), two.publish("n", "2")]);
  assert.deepEqual(await storedTexts(two), ["2"]);
});

test("the first subscription of a bus reads the stream that it found, with positions", async (_, server) => {
  await addStream(server, "EVENTS", "app.>");
  await using bus = await openRawBus(server.url("app"));
  await using events = bus.subscribe("n", REJECT_ON_LOSS);
  const asked = [events.next(), events.next()];
  await events.ready;
  assert.notEqual(events.position, undefined);
  const published = [await bus.publish("n", "1"), await bus.publish("n", "2")];
  assert.deepEqual((await Promise.all(asked)).map(({ value }) => value?.id), published.map(({ id }) => id));
});

test("a subscription that is cancelled before the bus has connected stays cancelled", async (_, server) => {
  await using bus = new NatsBus(server.url("app"));
  const stop = new AbortController();
  const [returned, aborted] = [bus.subscribe("n"), bus.subscribe("n", { signal: stop.signal })];
  const asked = [returned.next(), aborted.next()];
  returned.return();
  stop.abort();
  await bus.publish("n", "1");
  for (const next of [...asked, returned.next(), aborted.next()]) assert.equal((await next).done, true);
});

test("a hub finds the stream, and joins its replay to live events", async (_, server) => {
  await addStream(server, "EVENTS", "app.>");
  await using bus = await openRawBus(server.url("app"));
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using client = new HubBus(hub.url.replace("http", "ws"));
  await client.publish("n", "1");
  await using events = client.subscribe("n", { ...REJECT_ON_LOSS, from: "start" });
  assert.deepEqual(await takeTexts(events, 1), ["1"]);
  const { id } = await client.publish("n", "2");
  assert.deepEqual(await takeTexts(events, 1), ["2"]);
  assert(events.position?.startsWith(id));
});

test("a bus names a new stream after the prefix, and keeps one that exists", async (_, server) => {
  await addStream(server, "EVENTS", "app.>");
  for (const prefix of ["app", "shop.orders"]) {
    await using bus = await openRawBus(server.url(prefix));
    assert.match((await bus.publish("n", "1")).id, STORED_ID);
  }
  await server.administer(async ({ streams }) => {
    assert.deepEqual(await streams.names().next(), ["EVENTS", "shop_orders"]);
  });
});

test("the first use of a bus creates its stream, and reports that once", async (other, server) => {
  const logged: string[] = [];
  for (const text of ["1", "2"]) {
    await using bus = await openRawBus(server.url("app"), { log: (line) => logged.push(line) });
    await bus.publish("n", text);
  }
  assert.deepEqual(logged, [`there is no bus at ${server.url("app")} yet: creating the stream "app"`]);
  assert.deepEqual(await storedTexts(other), ["1", "2"]);
});

Deno.test("all of many clients that create a stream at the same time can use it", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await Promise.all(Array.from({ length: 20 }, async (_, i) => {
    await using bus = new NatsBus(server.url());
    await bus.publish("n", `${i}`);
  }));
  await using bus = new NatsBus(server.url());
  await using events = bus.subscribe("n", { ...REJECT_ON_LOSS, from: "start" });
  assert.deepEqual((await takeTexts(events, 20)).sort(), Array.from({ length: 20 }, (_, i) => `${i}`).sort());
});

test("a publish fails when the stream was deleted, also if a plain subscriber receives it", async (bus, server) => {
  // A publisher gives up after this window.
  await addStream(server, "EVENTS", "app.>", { duplicate_window: 500 * 1e6 });
  await bus.ping();
  await server.administer(({ streams }) => streams.delete("EVENTS"));
  await using nats = await server.connect();
  nats.subscribe("app.>");
  await nats.flush();
  await assert.rejects(bus.publish("n", "1"), /has not acknowledged the event/);
});

test("a bus refuses a server without JetStream", async (_, server) => {
  await checkRefused(server.url(), "unsupported", /start it with -js/);
  // With this subscriber, the server no longer reports that the search has no responder.
  await using nats = await server.connect();
  nats.subscribe(">");
  await nats.flush();
  await checkRefused(server.url(), "unsupported", /start it with -js/);
}, {});

test("a bus refuses a stream with a part of its prefix", async (_, server) => {
  await addStream(server, "A", "app.a.>");
  await checkRefused(server.url("app"), "conflict", /"A" stores only a part of app\.>, with app\.a\.>; use another/);
});

/** Users who lack one of the rights to find and create a stream. */
const RESTRICTED = {
  names: `publish: { deny: "$JS.API.STREAM.NAMES" }`,
  info: `publish: { deny: "$JS.API.STREAM.INFO.*" }`,
  create: `publish: { deny: "$JS.API.STREAM.CREATE.*" }`,
  inbox: `subscribe: "app.>"`,
};
const USERS = Object.entries(RESTRICTED).map(([user, rights]) =>
  `{ user: ${user}, password: x, permissions: { ${rights} } }`
);

test("a bus names the permission that its user lacks to find or create the stream", async (_, server) => {
  await addStream(server, "EVENTS", "app.>");
  for (const user of Object.keys(RESTRICTED)) {
    for (const prefix of user === "create" ? ["new"] : ["new", "app"]) {
      const address = server.url(prefix).replace("//", `//${user}:x@`);
      await checkRefused(address, "forbidden", /Permissions Violation .*; grant that right, or /);
    }
  }
}, {
  jetStream: true,
  config: `no_auth_user: admin\nauthorization { users = [{ user: admin, password: x }, ${USERS.join(", ")}] }`,
});
