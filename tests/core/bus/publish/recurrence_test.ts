/** The options and the ids of schedules, and the keys of different users. */
import assert from "node:assert/strict";
import type { RawPublishOptions } from "../../../../lib/core/bus/bus.ts";
import { parseDueTime } from "../../../../lib/core/bus/delayed.ts";
import {
  deriveScheduleId,
  hashScheduleKey,
  isKeyedScheduleId,
  recursWithinMinute,
  resolveRecurrence,
  scopeKey,
  shortenId,
  unscopeKey,
} from "../../../../lib/core/bus/publish/recurrence.ts";
import { openRawBus } from "../../../../lib/backends/open_raw.ts";

const NAMES = [undefined, "ann", "ann1", 'ann"'];
const KEYS = ["1", "11", '"1', '"ann"1'];

Deno.test("no two users have the same scoped key", () => {
  const scoped = NAMES.flatMap((name) => KEYS.map((key) => scopeKey({ name }, key)));
  assert.equal(new Set(scoped).size, scoped.length);
});

Deno.test("unscopeKey removes only the prefix of the author", () => {
  for (const name of NAMES) assert.deepEqual(KEYS.map((key) => unscopeKey(name, scopeKey({ name }, key))), KEYS);
  assert.deepEqual(KEYS.map((key) => unscopeKey("bob", key)), KEYS);
});

const NIGHTLY = { cron: "0 3 * * *", timeZone: "UTC" };
const DUE = "2200-01-01T00:00:00.000000000Z";

function deriveId(options: RawPublishOptions, topic = "backup", payload = [1]): string {
  return deriveScheduleId(topic, new Uint8Array(payload), options);
}

Deno.test("a recurring event replaces itself when its headers have another order, or its fields more space", async () => {
  await using bus = await openRawBus("mem:");
  const { id } = await bus.publish("backup", "all", { ...NIGHTLY, headers: { a: "1", b: "2" } });
  await bus.publish("backup", "all", { ...NIGHTLY, headers: { b: "2", a: "1" } });
  await bus.publish("backup", "all", { ...NIGHTLY, cron: " 0  3\t* * * ", headers: { a: "1", b: "2" } });
  assert.deepEqual((await bus.later?.list())?.map(({ id, cron }) => [id, cron]), [[id, NIGHTLY.cron]]);
});

Deno.test("recurring events without a key have different ids if any of their parts differs", () => {
  const ids = [
    deriveId(NIGHTLY),
    deriveId(NIGHTLY, "other"),
    deriveId(NIGHTLY, "backup", [0xfe]),
    deriveId(NIGHTLY, "backup", [0xff]),
    deriveId({ ...NIGHTLY, cron: "0 4 * * *" }),
    deriveId({ ...NIGHTLY, timeZone: "Asia/Tokyo" }),
    deriveId({ ...NIGHTLY, headers: { a: "1" } }),
    deriveId({ ...NIGHTLY, headers: { a: "2" } }),
    deriveId({ ...NIGHTLY, headers: { b: "1" } }),
  ];
  assert.equal(new Set(ids).size, ids.length);
});

// With other ids, a repeat would no longer replace a schedule that an earlier version has stored.
Deno.test("the id of a schedule is the same as in earlier versions", () => {
  assert.equal(deriveId({ ...NIGHTLY, headers: { b: "2", a: "1" } }), "key-648a2abf5be84e2441da");
  assert.equal(deriveId({ ...NIGHTLY, key: "nightly" }), "key-7b05c3508d73d63bc0e3");
});

Deno.test("the id of a schedule with a key depends only on its topic and its key", () => {
  const id = hashScheduleKey("backup", "k");
  assert.deepEqual([deriveId({ ...NIGHTLY, key: "k" }), deriveId({ due: DUE, key: "k" }, "backup", [2])], [id, id]);
  assert.notEqual(deriveId({ due: DUE, key: "k" }, "other"), id);
  assert.deepEqual([id, `${id}0`, `a${id}`, "k"].map(isKeyedScheduleId), [true, false, false, false]);
});

Deno.test("each delayed event without a key has an id of its own, with its due time", () => {
  const ids = [deriveId({ due: DUE }), deriveId({ due: DUE })];
  assert.notEqual(ids[0], ids[1]);
  assert.deepEqual(ids.map(parseDueTime), [DUE, DUE]);
});

Deno.test("resolveRecurrence refuses options that conflict or mislead, with a remedy", () => {
  const refusals: [RawPublishOptions, RegExp][] = [
    [{ timeZone: "UTC" }, /no cron expression; add one, or leave out the zone$/],
    [{ timeZone: "UTC", due: DUE }, /put the zone into the due time/],
    [{ ...NIGHTLY, due: DUE }, /leave out "due"$/],
    [{ ...NIGHTLY, time: DUE }, /leave out "time"$/],
    [{ ...NIGHTLY, timeZone: "BST" }, /BST/],
    [{ ...NIGHTLY, cron: "0 12 * * ? *" }, /only DAY and WEEKDAY can be \?/],
  ];
  for (const [options, message] of refusals) {
    assert.throws(() => resolveRecurrence("backup", options), { code: "invalid", message });
  }
});

Deno.test("resolveRecurrence accepts ? for the day or the weekday", () => {
  for (const cron of ["0 3 ? * MON", "0 3 1 * ?", "0 0 3 ? * MON", "0 0 3 1 * ?"]) {
    assert.deepEqual(resolveRecurrence("backup", { ...NIGHTLY, cron }), { ...NIGHTLY, cron });
  }
});

Deno.test("an expression recurs within a minute only if it has several seconds", () => {
  const crons = [
    "* * * * *",
    " * * * * * ",
    "30 * * * * *",
    "@daily",
    "* * * * * *",
    "0,30 * * * * *",
    "0/5 0 0 1 1 *",
  ];
  assert.deepEqual(crons.filter(recursWithinMinute), crons.slice(4));
});

Deno.test("shortenId hashes only an id of more than 128 bytes", () => {
  const longest = "é".repeat(64);
  assert.equal(shortenId(longest), longest);
  assert(isKeyedScheduleId(shortenId(`${longest}a`)));
  assert.notEqual(shortenId(`${longest}a`), shortenId(`${longest}b`));
});
