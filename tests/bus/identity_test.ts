/** The identity of a bus, which does not depend on its address, and the buses that an event has been on. */
import assert from "node:assert/strict";
import { NatsBus } from "../../lib/backends/nats/nats_bus.ts";
import { RedisBus } from "../../lib/backends/redis/mod.ts";
import { newIdentity } from "../../lib/bus/identity.ts";
import { type Bus, BusError, MemoryBus } from "../../mod.ts";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { ignore, NatsServer } from "../nats/nats_server.ts";
import { ignore as noRedis, TestRedis } from "../redis/redis_server.ts";
import { exists, temporaryDirectory } from "../temporary.ts";
import { take } from "./reading.ts";

Deno.test("each mem: bus has an identity of its own, and a directory keeps its identity", async () => {
  using directory = temporaryDirectory();
  const memory = new MemoryBus();
  const path = `${directory.path}/a`;
  const identities = [
    await memory.identity(),
    await new MemoryBus().identity(),
    await new DirectoryBus(path).identity(),
  ];
  assert.equal(new Set(identities).size, 3);
  assert.equal(await memory.identity(), identities[0]);
  assert.equal(await new DirectoryBus(path).identity(), identities[2]);
  assert.equal(Deno.readTextFileSync(`${path}/id`), `${identities[2]}\n`);
  assert.deepEqual([...Deno.readDirSync(`${path}/tmp`)], []);
  // The identity moves with the directory.
  Deno.renameSync(path, `${directory.path}/b`);
  assert.equal(await new DirectoryBus(`${directory.path}/b`).identity(), identities[2]);
});

Deno.test("concurrent callers receive the same new identity", async () => {
  using directory = temporaryDirectory();
  const program = `
    import { DirectoryBus } from ${
    JSON.stringify(new URL("../../lib/backends/directory/mod.ts", import.meta.url).href)
  };
    await Deno.stdin.read(new Uint8Array(1));
    console.log(await new DirectoryBus(Deno.args[0]).identity());`;
  const file = `${directory.path}/program.ts`;
  Deno.writeTextFileSync(file, program);
  const children = Array.from({ length: 4 }, () =>
    new Deno.Command(Deno.execPath(), {
      args: ["run", "--quiet", "--no-check", "-A", file, `${directory.path}/bus`],
      stdin: "piped",
      stdout: "piped",
    }).spawn());
  for (const { stdin } of children) await stdin.close();
  const told = await Promise.all(
    children.map(async (child) => new TextDecoder().decode((await child.output()).stdout)),
  );
  assert.match(told[0], /^[0-9a-f]{32}\n$/);
  assert.deepEqual(new Set(told).size, 1);
});

Deno.test("a bus reports a file that holds no identity, and one that it cannot create", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  Deno.writeTextFileSync(`${path}/id`, "");
  await assert.rejects(
    new DirectoryBus(path).identity(),
    new BusError(
      `cannot read the identity of ${path} from ${path}/id: it does not have 32 hexadecimal digits; remove it to get a new identity`,
    ),
  );
  await assert.rejects(
    new DirectoryBus(`${path}/id`).identity(),
    /cannot read the identity of .*: it is not a directory$/,
  );
});

/** Publishes an event that has been on other buses and one that has not. Returns the `via` of both. */
async function checkVia(bus: Bus): Promise<void> {
  const via = [newIdentity(), newIdentity()];
  await using events = bus.subscribe(">");
  await events.ready;
  await bus.publish("n", "1", { via });
  await bus.publish("n", "2");
  const [linked, plain] = await take(events, 2);
  assert.deepEqual([linked.via, "via" in plain], [via, false]);
}

Deno.test("an event keeps its via on mem: and in a directory", async () => {
  using directory = temporaryDirectory();
  await checkVia(new MemoryBus());
  await using bus = new DirectoryBus(directory.path);
  await checkVia(bus);
  const [linked, plain] = Array.from(Deno.readDirSync(`${directory.path}/events`), ({ name }) => name).sort();
  assert.match(linked, /^[^+]*Z_n$/);
  assert.match(plain, /\+00:00_n$/);
  assert.deepEqual(Array.from(Deno.readDirSync(`${directory.path}/via`), ({ name }) => name), [linked]);

  // An event whose record is damaged or missing has no via.
  Deno.writeTextFileSync(`${directory.path}/via/${linked}`, "x\n");
  Deno.writeTextFileSync(`${directory.path}/events/2026-05-08T12:34:56,123456789Z_n`, "0");
  await using events = new DirectoryBus(directory.path).subscribe("n", { from: "start" });
  assert(!(await take(events, 3)).some((event) => "via" in event));
});

Deno.test("an event that cannot be published leaves no record of its buses", async () => {
  using directory = temporaryDirectory();
  const bus = new DirectoryBus(directory.path);
  Deno.mkdirSync(`${directory.path}/tmp`);
  Deno.writeTextFileSync(`${directory.path}/events`, "");
  await assert.rejects(bus.publish("n", "1", { via: [newIdentity()] }), BusError);
  assert.deepEqual([...Deno.readDirSync(`${directory.path}/tmp`)], []);
  assert(!exists(`${directory.path}/via`) || [...Deno.readDirSync(`${directory.path}/via`)].length === 0);
});

Deno.test({
  name: "a NATS bus has another identity with another prefix, without a stream, and after its stream was created again",
  ignore,
  fn: async () => {
    await using server = await NatsServer.start({ jetStream: true });
    const options = { stream: "EVENTS", createStream: true };
    const identityOf = async (prefix: string, how: typeof options | Record<never, never> = options) => {
      await using bus = new NatsBus(server.url(prefix), how);
      return await bus.identity();
    };
    const first = await identityOf("a");
    assert.equal(await identityOf("a"), first);
    const others = [await identityOf("a", {}), await identityOf("b", {}), await identityOf("a.b")];
    assert.equal(new Set([first, ...others]).size, 4);
    await using bus = new NatsBus(server.url("a"), options);
    await checkVia(bus);
    await using live = new NatsBus(server.url("c"));
    await checkVia(live);
    await server.administer(({ streams }) => streams.delete("EVENTS"));
    assert.notEqual(await identityOf("a"), first);
  },
});

Deno.test({
  name: "a NATS stream recognizes a repeated event by its deduplication id, and sets the time of each event",
  ignore,
  fn: async () => {
    await using server = await NatsServer.start({ jetStream: true });
    await using bus = new NatsBus(server.url(), { stream: "EVENTS", createStream: true });
    const before = new Date().toISOString();
    const first = await bus.publish("n", "1", { deduplicationId: "a/2026_\n\ud800é" });
    const again = await bus.publish("n", "1", { deduplicationId: "a/2026_\n\ud800é" });
    const other = await bus.publish("n", "2", { deduplicationId: "b" });
    assert.equal(again.id, first.id);
    await using events = bus.subscribe(">", { from: "start" });
    const told = await take(events, 2);
    assert.deepEqual(told.map(({ id }) => id), [first.id, other.id]);
    assert(told.every(({ time }) => time >= before && time <= new Date(Date.now() + 1000).toISOString()));
    // A server without a stream keeps nothing by which it could recognize an event.
    await using live = new NatsBus(server.url("live"));
    const ids = [1, 2].map(() => live.publish("n", "1", { deduplicationId: "a" }));
    assert.equal(new Set((await Promise.all(ids)).map(({ id }) => id)).size, 2);
  },
});

Deno.test(
  "a Redis stream has the same identity for all clients, and after a restart",
  { ignore: noRedis },
  async () => {
    await using server = await TestRedis.start(["--appendfsync", "always"]);
    const identityOf = async (key: string) => {
      await using bus = new RedisBus(server.url(key));
      return await bus.identity();
    };
    const first = await identityOf("a");
    await server.kill();
    await server.restart();
    assert.equal(await identityOf("a"), first);
    assert.equal(new Set([first, await identityOf("b"), await identityOf("")]).size, 3);
    await using bus = new RedisBus(server.url("a"));
    await checkVia(bus);
  },
);
