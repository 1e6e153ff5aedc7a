/** A bus of each format keeps its state in this version. A change of the tables without a step fails here. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/open_raw.ts";
import { FIRST_FORMAT, FORMAT } from "../../../../lib/backends/store/format.ts";
import { within } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { readTexts, runSql } from "../../sqlite/database.ts";
import { WatchedDisk } from "../watched_disk.ts";
import { locateBus, MAILS, readTables, rewindClock, STORES, unpackSample } from "./sample.ts";

for (let format = FIRST_FORMAT; format <= FORMAT; format++) {
  for (const store of STORES) {
    Deno.test(`a ${store} of format ${format} keeps its events, cursor, key, schedules and jobs`, async () => {
      using directory = temporaryDirectory();
      const { address, cursor, file } = unpackSample(format, store, directory.path);
      using _clock = rewindClock(directory.path);
      const logged: string[] = [];
      await using bus = await openRawBus(address, { log: (message) => logged.push(message) });
      assert(bus.later !== undefined && bus.groups !== undefined);

      assert.deepEqual(await readTexts(bus), ["red", ...MAILS]);
      assert.deepEqual(await readTexts(bus, { cursor }), MAILS.slice(1));
      assert.equal((await bus.publish("mail.done", "again", { key: "order-1" })).duplicate, true);

      const schedules = (await bus.later.list()).map(({ topic, cron }) => [topic, cron]);
      assert.deepEqual(schedules, [["backup", "0 3 29 2 *"], ["reminder:ann", undefined]]);
      assert.deepEqual((await bus.later.list({ author: "ann" })).map(({ topic }) => topic), ["reminder:ann"]);
      assert(await bus.later.cancelKey("reminder:ann", "tea"));

      await using jobs = bus.work("send");
      await (await within(jobs.next(), "the waiting job")).value?.ack();
      const states = await bus.groups.jobs("send", ["waiting", "retrying", "dead", "done", "cancelled", "expired"]);
      assert.deepEqual(states.map(({ topic, state }) => `${topic} ${state}`).sort(), [
        "mail.cancelled cancelled",
        "mail.dead dead",
        "mail.done done",
        "mail.expired expired",
        "mail.retrying retrying",
        // Its worker was killed.
        "mail.running retrying",
        "mail.waiting done",
      ]);
      assert.deepEqual(logged, format < FORMAT ? [`migrated ${file} from format ${format} to format ${FORMAT}`] : []);
    });

    Deno.test(`a ${store} of format ${format} gets the tables of a new one, in a synced commit`, async () => {
      using old = temporaryDirectory();
      using empty = temporaryDirectory();
      const buses = [unpackSample(format, store, old.path), locateBus(store, empty.path)];
      using disk = new WatchedDisk();
      for (const { address } of buses) {
        await using bus = await openRawBus(address, { log() {} });
        await bus.publish("a", "", { key: "a" });
      }
      assert.equal(readTables(buses[0].file), readTables(buses[1].file));
      assert.deepEqual(new Set(disk.commits), new Set(["synced"]));
    });
  }
}

for (const coalesce of [true, false]) {
  Deno.test(`the reason "replaced by ID" of format 8 becomes a field only if the group coalesces (${coalesce})`, async () => {
    using directory = temporaryDirectory();
    const { address, file } = unpackSample(8, "database", directory.path);
    runSql(
      file,
      `UPDATE jobs SET reason = 'replaced by newer' WHERE state = 'cancelled';
      UPDATE groups SET definition = json_set(definition, '$.settings.coalesce', json('${coalesce}'))`,
    ).close();
    await using bus = await openRawBus(address, { log() {} });
    const jobs = await bus.groups?.jobs("send", ["cancelled"]);
    assert.deepEqual(jobs?.map(({ replacement }) => replacement), [coalesce ? "newer" : undefined]);
  });
}
