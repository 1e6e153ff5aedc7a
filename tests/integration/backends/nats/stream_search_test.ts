/** A bus whose options name no stream finds the one that stores its prefix when it is opened. */
import assert from "node:assert/strict";
import { RetentionPolicy, type StreamConfig } from "../../../../lib/backends/nats/library.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { HubBus, openRawBus, type RawBus } from "../../../../lib/backends/mod.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { serveNtfy } from "../../../../lib/servers/ntfy/mod.ts";
import { RefusedEventError } from "../../../../mod.ts";
import { decodePayloads, REJECT_ON_LOSS, take, takeJob, takeTexts } from "../../../support/reading.ts";
import { NatsServer, type NatsServerOptions } from "./nats_server.ts";

const FAR = "2999-12-24";
const STORED_ID = /^\d+-[0-9a-z]+$/;

/** Runs a test on a new server, with a bus that has the prefix `app` and was opened before any stream existed. */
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

/** Checks that a bus passes on live events, and refuses a replay with a reason. */
async function checkOnlyLive(bus: RawBus, reason: RegExp): Promise<void> {
  await using events = bus.subscribe(">", REJECT_ON_LOSS);
  await events.ready;
  await bus.publish("a.b", "live");
  assert.deepEqual([await takeTexts(events, 1), events.position], [["live"], undefined]);
  await assert.rejects(storedTexts(bus), reason);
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
  await using bus = new NatsBus(server.url("app"), { createStream: true });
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

test("createStream names a new stream after the prefix, and keeps one that exists", async (_, server) => {
  await addStream(server, "EVENTS", "app.>");
  for (const prefix of ["app", "shop.orders"]) {
    await using bus = await openRawBus(server.url(prefix), { createStream: true });
    assert.match((await bus.publish("n", "1")).id, STORED_ID);
  }
  await server.administer(async ({ streams }) => {
    assert.deepEqual(await streams.names().next(), ["EVENTS", "shop_orders"]);
  });
});

test("a bus without a stream refuses each call that needs one, with the remedy", async (bus) => {
  const reason = /keeps no events, since no stream stores app\.>; create one with --create-stream/;
  await assert.rejects(bus.work("g").ready, reason);
  await assert.rejects(bus.publish("n", "", { due: FAR }), RefusedEventError);
  await checkOnlyLive(bus, reason);
  assert.deepEqual([bus.groups, bus.later], [undefined, undefined]);
});

test("a bus is only live on a server without JetStream", (bus) => checkOnlyLive(bus, /start it with -js/), {});

test(
  "a bus is only live if a subscriber to all subjects receives its search, and no server answers",
  async (_, server) => {
    const nats = await server.connect();
    try {
      nats.subscribe(">");
      await nats.flush();
      await using bus = await openRawBus(server.url("app"));
      await checkOnlyLive(bus, /start it with -js/);
    } finally {
      await nats.close();
    }
  },
  {},
);

test("a bus is only live, and names the streams, if they store parts of its prefix", async (_, server) => {
  await addStream(server, "A", "app.a.>");
  await using bus = await openRawBus(server.url("app"));
  await checkOnlyLive(bus, /the stream "A" stores only a part of app\.>, with app\.a\.>; use the prefix of that part/);
  await addStream(server, "B", "app.b.>");
  const reason = /the streams "A" and "B" each store only a part of app\.>; use the prefix of one of them/;
  await using second = await openRawBus(server.url("app"));
  await checkOnlyLive(second, reason);
  await using creating = await openRawBus(server.url("app"), { createStream: true });
  await assert.rejects(creating.publish("n", ""), reason);
});

test("a bus is only live if its stream is a work queue, or acknowledges nothing", async (_, server) => {
  await addStream(server, "QUEUE", "app.>", { retention: RetentionPolicy.Workqueue });
  await using bus = await openRawBus(server.url("app"));
  await checkOnlyLive(bus, /"QUEUE" is a work queue/);
  await addStream(server, "SILENT", "silent.>", { no_ack: true });
  await using silent = await openRawBus(server.url("silent"));
  await checkOnlyLive(silent, /"SILENT" acknowledges no events/);
});

/** Users who lack one of the rights that the search needs. */
const RESTRICTED = {
  names: `publish: { deny: "$JS.API.STREAM.NAMES" }`,
  info: `publish: { deny: "$JS.API.STREAM.INFO.*" }`,
  inbox: `subscribe: "app.>"`,
};
const USERS = Object.entries(RESTRICTED).map(([user, rights]) =>
  `{ user: ${user}, password: x, permissions: { ${rights} } }`
);

test("a bus is only live if its user may not ask for the stream", async (_, server) => {
  await addStream(server, "EVENTS", "app.>");
  for (const user of Object.keys(RESTRICTED)) {
    await using bus = await openRawBus(server.url("app").replace("//", `//${user}:x@`));
    await checkOnlyLive(bus, /this user may not ask for the stream \(Permissions Violation .*--stream/);
  }
}, {
  jetStream: true,
  config: `no_auth_user: admin\nauthorization { users = [{ user: admin, password: x }, ${USERS.join(", ")}] }`,
});

test("a hub stays live, and asks for a restart, when the stream is created after its start", async (bus, server) => {
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using client = new HubBus(hub.url.replace("http", "ws"));
  await addStream(server, "EVENTS", "app.>");
  await checkOnlyLive(client, /--create-stream, and restart the programs that run without it/);
  await using restarted = await openRawBus(server.url("app"));
  assert.deepEqual(await storedTexts(restarted), ["live"]);
});

test("a constructed bus is only live, and names the remedy, when its options name no stream", async (_, server) => {
  await addStream(server, "EVENTS", "app.>");
  await using bus = new NatsBus(server.url("app"));
  await checkOnlyLive(bus, /its options name no stream; name one, or use NatsBus\.open/);
});

test("without a stream, a client of ntfy can update a notification, also behind a hub", async (bus, server) => {
  await using served = await openRawBus(server.url("app"));
  await using hub = await serveHub(served, { port: 0, dashboard: false });
  await using remote = new HubBus(hub.url.replace("http", "ws"));
  for (const source of [bus, remote]) {
    await using ntfy = serveNtfy(source, { port: 0 });
    const update = async (id: string) => (await fetch(`${ntfy.url}/a/${id}`, { method: "POST", body: "x" })).json();
    const { id, sequence_id } = await update("name");
    assert.equal(sequence_id, "name");
    assert.equal((await update(encodeURIComponent(id))).sequence_id, id);
  }
});
