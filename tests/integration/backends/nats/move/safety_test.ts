/** A move to NATS that would lose something, is interrupted, or finds a stream there. */
import assert from "node:assert/strict";
import type { JetStreamManager } from "../../../../../lib/backends/nats/library.ts";
import { NatsBus } from "../../../../../lib/backends/nats/nats_bus.ts";
import { until } from "../../../../support/deadline.ts";
import { OLLIE, ollie, Running, succeed } from "../../../../support/ollie.ts";
import { takeJob } from "../../../../support/reading.ts";
import type { NatsServer } from "../nats_server.ts";
import { FROM_BOTH, type OldBus, read, readAfter, testMove } from "./moving.ts";

const UNFINISHED = /a move to it has not finished; wait for ollie move, or if it died, rerun it/;

/** The option that ends a move after its first page of events. */
const INTERRUPT = {
  onProgress(phase: string) {
    if (phase === "copying") throw new Error("interrupted");
  },
};

/** Gives a bus three events, a dead and a waiting job, a retained event and a schedule. Returns the first id. */
function fill(old: OldBus): Promise<string> {
  return old.use(async (bus) => {
    const { id } = await bus.publish("n", "1", { key: "k" });
    await bus.publish("n", "2");
    await bus.publish("state", "3", { headers: { retain: "true" } });
    await bus.publish("later", "4", { due: "2200-01-01T00:00:00Z" });
    await using jobs = bus.work("g", "n");
    await (await takeJob(jobs)).fail();
    return id;
  });
}

/** Checks that a bus has what {@linkcode fill} has given to the old one, and no more. */
async function checkFilled(address: string, firstId: string): Promise<void> {
  await using bus = await NatsBus.open(address);
  assert.deepEqual((await read(bus, ">")).texts, ["1", "2", "3"]);
  assert.deepEqual(await readAfter(bus, firstId), ["2", "3"]);
  assert.deepEqual((await read(bus, ">", { from: "retained" })).texts, ["3"]);
  assert.deepEqual((await bus.later?.list())?.map(({ topic }) => topic), ["later"]);
  assert.deepEqual((await bus.groups?.jobs("g"))?.map(({ state }) => state), ["dead", "waiting"]);
  assert.equal((await bus.publish("n", "1", { key: "k" })).duplicate, true);
}

async function connect(address: string): Promise<void> {
  await using bus = new NatsBus(address);
  await bus.identity();
}

async function ask<Result>(server: NatsServer, request: (manager: JetStreamManager) => Promise<Result>) {
  let result: Result | undefined;
  await server.administer(async (manager) => result = await request(manager));
  return result;
}

function listStreams(server: NatsServer) {
  return ask(server, ({ streams }) => Array.fromAsync(streams.list(), ({ config, state }) => [config, state.last_seq]));
}

/** Checks that a move fails before it changes either bus. */
async function checkRefused(old: OldBus, server: NatsServer, reason: RegExp): Promise<void> {
  const streams = await listStreams(server);
  await assert.rejects(old.moveTo(server.url()), reason);
  assert.deepEqual(await listStreams(server), streams);
  await old.use((bus) => read(bus, ">"));
}

testMove("a move lists all losses before it writes, and the copy finds no others", async (old, server) => {
  const ids = await old.use(async (bus) => {
    const removed = await bus.publish("removed", "x");
    {
      const options = { order: "id", limit: 2, rate: { jobs: 9, periodMs: 1000 }, history: 5 } as const;
      await using jobs = bus.work("g", ">", options);
      await (await takeJob(jobs)).fail();
    }
    await bus.prune({ keep: 0, force: true });
    const large = await bus.publish("large", new Uint8Array(5000));
    await bus.publish("large", new Uint8Array(5000), { ttlMs: 0 });
    await bus.publish("n", "urgent", { priority: 1, headers: { "nats-rollup": "all", lang: "de" } });
    await bus.publish("n", "hook", { key: "k", keyForMs: 4 * 86_400_000 });
    const cron = await bus.publish("report", "x", { cron: "0 0 L * *", timeZone: "UTC" });
    return { removed: removed.id, large: large.id, cron: cron.id };
  });
  const invalid = "2026-01-01T00:00:00,000000000+00:00_a..b";
  for (const name of [invalid, "2026-01-01T00:00:01,000000000+00:00_a b"]) {
    Deno.writeTextFileSync(`${old.path}/events/${name}`, "script");
  }
  await checkRefused(old, server, /the items listed above would be lost/);
  const { losses } = old;
  assert.deepEqual(
    losses.map((loss) => loss.replace(/: .*/, "")).sort(),
    [
      "each header nats-rollup",
      `the event ${invalid}`,
      `the event ${ids.large}`,
      `the job ${invalid} of the group g`,
      `the job ${ids.removed} of the group g`,
      `the job ${ids.large} of the group g`,
      "the option --limit of the group g",
      "the option --order of the group g",
      "the option --rate of the group g",
      "the priorities in the group g",
      `the schedule ${ids.cron} of report`,
      'the spelling of the topic "a b"',
      "the idempotency keys that last for more than two minutes",
    ].sort(),
  );
  await old.moveTo(server.url(), { force: true });
  assert.deepEqual(old.losses, losses);
  await using bus = await NatsBus.open(server.url());
  assert.deepEqual((await read(bus, ">")).texts.sort(), ["hook", "script", "urgent"]);
  assert.equal((await bus.publish("n", "hook", { key: "k" })).duplicate, true);
}, { kinds: ["directory"], config: "max_payload: 4096" });

for (
  const [limit, config, reason] of [
    ["server's storage", "jetstream { max_file_store: 100000 }", /it has no room for 20\d,\d+ bytes/],
    [
      "account's streams",
      "accounts { A { jetstream { max_streams: 2 }, users: [{ user: me, password: x }] } }\nno_auth_user: me",
      /its account has a max_streams of 2, and needs 6/,
    ],
  ] as const
) {
  testMove(`a bus beyond the limit of the ${limit} is refused`, async (old, server) => {
    await old.use((bus) => bus.publish("n", new Uint8Array(200_000)));
    await checkRefused(old, server, reason);
  }, { config });
}

testMove("the old bus stays in use when the server refuses the zone of a schedule", async (old, server) => {
  await old.use((bus) => bus.publish("report", "x", { cron: "0 3 * * *", timeZone: "+02:00" }));
  await assert.rejects(old.moveTo(server.url()), /add --force/);
  await old.use((bus) => bus.publish("n", "1"));
  await assert.rejects(connect(server.url()), UNFINISHED);
  assert.equal(await old.moveTo(server.url(), { force: true }), 1);
}, FROM_BOTH);

testMove("the old bus stays in use when the server refuses a side stream", async (old, server) => {
  const id = await fill(old);
  await ask(server, ({ streams }) => streams.add({ name: "OTHER", subjects: ["_ollie.retained.>"] }));
  await assert.rejects(old.moveTo(server.url()), /cannot finish the move/);
  assert.deepEqual(await old.use((bus) => readAfter(bus, id)), ["2", "3"]);
  await ask(server, ({ streams }) => streams.delete("OTHER"));
  await old.moveTo(server.url());
  await checkFilled(server.url(), id);
}, FROM_BOTH);

testMove("a zone in lower case moves, and can be published on NATS", async (old, server) => {
  await old.use((bus) => bus.publish("a", "x", { cron: "0 3 1 1 *", timeZone: "utc" }));
  await old.moveTo(server.url());
  await using bus = await NatsBus.open(server.url());
  await bus.publish("b", "x", { cron: "0 3 1 1 *", timeZone: "europe/berlin" });
  assert.deepEqual((await bus.later?.list())?.map(({ timeZone }) => timeZone).sort(), ["Europe/Berlin", "UTC"]);
});

testMove("a move refuses a stream that it has not created, even an empty one", async (old, server) => {
  await fill(old);
  await ask(server, ({ streams }) => streams.add({ name: "MINE", subjects: ["ollie.>"] }));
  await checkRefused(old, server, /the stream "MINE" exists, and a move must create its own; name a new bus/);
});

testMove("a move is refused if another bus has the name of a side stream", async (old, server) => {
  await fill(old);
  await ask(server, ({ streams }) => streams.add({ name: "ollie-moved", subjects: ["other.>"] }));
  await checkRefused(old, server, /the stream name "ollie-moved" is taken/);
});

testMove("each process refuses the bus until an interrupted move has finished", async (old, server) => {
  const id = await fill(old);
  await assert.rejects(old.moveTo(server.url(), INTERRUPT), /interrupted; run the same command again/);
  await assert.rejects(connect(server.url()), UNFINISHED);
  await assert.rejects(connect(server.url("ollie.part")), UNFINISHED);
  await old.moveTo(server.url());
  await checkFilled(server.url(), id);
  assert.equal((await ask(server, ({ streams }) => streams.info("ollie")))?.config.max_bytes, -1);
});

testMove("a process asks for its restart when a move has replaced its deleted stream", async (old, server) => {
  await fill(old);
  await using early = new NatsBus(server.url());
  await early.ping();
  await ask(server, ({ streams }) => streams.delete("ollie"));
  await old.moveTo(server.url());
  await assert.rejects(early.ping(), /ollie move replaced its stream while it was open/);
});

testMove("a move fails if another program publishes among its events", async (old, server) => {
  await old.use((bus) => Promise.all(Array.from({ length: 5000 }, () => bus.publish("n", "x"))));
  const nats = await server.connect();
  const onProgress = (phase: string) => phase === "copying" && nats.publish("ollie.n", "foreign");
  await assert.rejects(old.moveTo(server.url(), { onProgress }), /another program publishes to ollie\.>/);
  await nats.close();
  await assert.rejects(old.moveTo(server.url()), /would be lost; .* add --force/);
  await old.moveTo(server.url(), { force: true });
});

testMove("the same move changes nothing after a finished one", async (old, server) => {
  await old.use(async (bus) => {
    await bus.publish("n", "1");
    await using jobs = bus.work("g", "none");
    await jobs.ready;
  });
  await old.moveTo(server.url());
  await using bus = await NatsBus.open(server.url());
  for (const use of [() => {}, () => bus.groups?.delete("g"), () => bus.publish("n", "new")]) {
    await use();
    const streams = await listStreams(server);
    assert.equal(await old.moveTo(server.url()), undefined);
    assert.deepEqual(await listStreams(server), streams);
  }
});

for (const lost of ["ollie/msgs", "ollie/obs", "ollie-work/msgs", "ollie-later/msgs", "ollie-moved"]) {
  testMove(`the same move copies the bus again if a power cut has lost ${lost}`, async (old, server) => {
    const id = await fill(old);
    await old.moveTo(server.url());
    await server.kill();
    Deno.removeSync(server.locateStream(lost), { recursive: true });
    await server.restart();
    if (lost === "ollie/msgs") await assert.rejects(connect(server.url()), /it lost events that were moved to it/);
    assert.equal(await old.moveTo(server.url()), 3);
    await checkFilled(server.url(), id);
  });
}

testMove("ollie move takes the options of NATS, and finishes the move of a killed process", async (old, server) => {
  await old.use((bus) => Promise.all(Array.from({ length: 20_000 }, (_, at) => bus.publish("n", `${at}`))));
  const args = ["move", "--stream", "EVENTS", "--replicas", "1", `sqlite:${old.path}`, server.url()];
  {
    await using _killed = new Running([...OLLIE, ...args]);
    const countEvents = () => ask(server, async ({ streams }) => (await streams.info("EVENTS")).state.messages);
    await until("the first events", async () => Boolean(await countEvents().catch(() => 0)));
  }
  const { code, stderr } = await ollie(args);
  assert.equal(code, 0, stderr);
  assert.match(await succeed(...args), /has already moved to nats:/);
  await using bus = await NatsBus.open(server.url(), { stream: "EVENTS" });
  assert.deepEqual((await read(bus, ">")).texts, Array.from({ length: 20_000 }, (_, at) => `${at}`));
});
