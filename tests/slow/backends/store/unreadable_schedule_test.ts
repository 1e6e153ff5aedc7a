/** A schedule that this process cannot read, such as one in a time zone that only a newer system knows. */
import assert from "node:assert/strict";
import { DatabaseSync } from "node:sqlite";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { OLLIE, ollie, Running, succeed } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Stores such a schedule, and returns its id. */
async function addUnreadableSchedule(scheme: "dir" | "sqlite", path: string): Promise<string> {
  const bus = await openRawBus(`${scheme}:${path}`);
  const { id } = await bus.publish("report", "", { cron: "@yearly", timeZone: "UTC" }).finally(() => bus.close());
  using database = new DatabaseSync(scheme === "sqlite" ? path : `${path}/work/groups.db`);
  database.exec("UPDATE schedules SET zone = 'Mars/Gale', due = '2020' || substr(due, 5)");
  return id;
}

for (const scheme of ["dir", "sqlite"] as const) {
  Deno.test(`a subscriber of ${scheme}: reports an unreadable schedule once, and publishes other events`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/bus`;
    const report = new RegExp(`${await addUnreadableSchedule(scheme, path)}.*Mars/Gale.*ollie later cancel`);
    await using subscriber = new Running([...OLLIE, "sub", `${scheme}:${path}`]);
    assert.match(await subscriber.stderr.next() ?? "", report);
    await succeed("pub", "--in", "2s", "-d", "red\n", `${scheme}:${path}`, "color");
    assert.deepEqual([await subscriber.stdout.rest(), await subscriber.stderr.rest()], [["red"], []]);
    const { code, stderr } = await ollie(["tick", `${scheme}:${path}`]);
    assert.equal(code, 1);
    assert.match(stderr, report);
  });
}
