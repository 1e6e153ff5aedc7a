/** A SQLite bus as the old or the new bus of a move. `../store/move_test.ts` has whole moves. */
import assert from "node:assert/strict";
import { openDatabaseOrigin } from "../../../lib/backends/sqlite/move_origin.ts";
import { DatabaseTarget } from "../../../lib/backends/sqlite/move_target.ts";
import { moveBus } from "../../../lib/backends/store/move/move.ts";
import { generateIdentity } from "../../../lib/core/bus/identity.ts";
import { PRIVATE_FILE } from "../../../lib/platform/files/writer.ts";
import { steppedClock } from "../../support/turns.ts";
import { WatchedDisk } from "../store/watched_disk.ts";
import { testOnDatabase as test } from "./database.ts";

const IN_USE = { code: "conflict", message: /^cannot use .* for a move/ };

test("a move syncs each commit of the new bus", async (bus, path) => {
  await bus.publish("a", "1");
  await bus.close();
  using origin = await openDatabaseOrigin("old", path);
  await using target = new DatabaseTarget(`${path}.new`, PRIVATE_FILE);
  using disk = new WatchedDisk();
  await moveBus(origin, target, { force: false, onLoss() {}, onProgress() {} });
  assert.deepEqual(new Set(disk.commits), new Set(["synced"]));
});

test("a move neither reads a bus nor counts it as fenced while that is open", async (bus, path) => {
  await bus.publish("a", "1");
  using origin = await openDatabaseOrigin("old", path);
  using _impatience = steppedClock(200);
  await assert.rejects(origin.open(), IN_USE);
  await assert.rejects(origin.fence("sqlite:new.db"), IN_USE);
  await assert.rejects(bus.ping(), /it has moved to sqlite:new.db/);
  await bus.close();
  await assert.rejects(bus.identity(), /it has moved to sqlite:new.db/);
});

test("a move does not claim a bus that is open, or that was used after the check", async (bus, path) => {
  const identity = generateIdentity();
  await bus.identity();
  await using target = new DatabaseTarget(path, PRIVATE_FILE);
  assert.equal(await target.readState(identity), "new");
  {
    using _impatience = steppedClock(200);
    await assert.rejects(target.claim(identity), IN_USE);
  }
  await bus.publish("a", "1");
  await bus.close();
  await assert.rejects(target.claim(identity), /another process has just used it/);
});
