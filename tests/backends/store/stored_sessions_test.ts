/** The stored sessions of MQTT clients in SQLite: the rules of all stores, and when they are synced. */
import assert from "node:assert/strict";
import { DirectoryBus, SqliteBus } from "../../../lib/backends/mod.ts";
import type { SessionServer, SessionStore } from "../../../lib/core/bus/session_store.ts";
import { assertOrder, recordSteps } from "../../support/disk_steps.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { connect, createChange, createRequest, save, testSessionRules, WILL } from "./sessions_suite.ts";
import { WatchedDisk } from "./watched_disk.ts";

/** Runs a test on a SQLite bus. A directory has the same tables. */
function test(name: string, run: (server: SessionServer, sessions: SessionStore) => Promise<void>): void {
  Deno.test(name, async () => {
    using directory = temporaryDirectory();
    await using bus = new SqliteBus(`${directory.path}/bus.db`);
    await using server = await bus.sessions.addServer();
    await run(server, bus.sessions);
  });
}

testSessionRules(test);

test("each change of a session is synced, except a save that asks for no sync", async (server, sessions) => {
  await connect(server, { client: "first" });
  using disk = new WatchedDisk();
  const request = await connect(server, { will: WILL });
  await save(server, request);
  await server.save([createChange(request, { release: request })], [], true);
  await server.deleteWill(request);
  await sessions.delete(request);
  assert.deepEqual(disk.commits, ["synced", "not synced", "synced", "synced", "synced"]);
});

test("a connection without a lifetime or a will needs neither a sync nor room", async (server) => {
  await connect(server, { client: "first" });
  using disk = new WatchedDisk();
  assert.equal(await server.open(createRequest({ lifetimeMs: 0 })), "new");
  assert.deepEqual(disk.commits, ["not synced"]);
  disk.plan("no memory", [true]);
  assert.equal(await server.open(createRequest({ lifetimeMs: 0 })), "new");
});

Deno.test("a directory syncs its index before a synced save, whose positions refer to it", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  assert(bus.sessions !== undefined);
  await using server = await bus.sessions.addServer();
  await bus.publish("a", "");
  await using subscription = bus.subscribe("a", { from: "start" });
  await subscription.next();
  const change = createChange(await connect(server));
  const steps = await recordSteps(directory.path, () => server.save([change], [], true));
  assertOrder(steps, "sync index/events.db-wal", "commit and sync work/groups.db");
});
