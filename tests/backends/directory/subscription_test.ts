/** How a subscription to a directory ends, and which events it leaves out. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { formatName, parseNameTime } from "../../../lib/backends/store/event_name.ts";
import { within } from "../../support/deadline.ts";
import { measuredBy } from "../../support/garbage.ts";
import { REJECT_ON_LOSS } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { make, nameAt } from "./bus_files.ts";
import { resumeAt } from "./reported_gaps.ts";

Deno.test("a subscription returns an event that is published a moment before its end", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using others = bus.subscribe(">");
  await others.ready;
  const end = Date.now() + 100;
  const events = bus.subscribe(">", { until: { before: new Date(end).toISOString() } });
  const next = events.next();
  await events.ready;
  // No watch event is read before the end has come.
  while (Date.now() < end);
  const name = formatName(BigInt(end - 1) * 1_000_000n, "a");
  make(directory.path, [name]);
  assert.equal((await within(next, "the event")).value?.id, name);
  assert.equal((await within(events.next(), "the end")).done, true);
});

Deno.test("a subscriber reads no event from after the end of its subscription", async () => {
  using directory = temporaryDirectory();
  const [before, after] = [[nameAt(1), nameAt(2)], [nameAt(3), nameAt(4)]];
  make(directory.path, before);
  // To read one of these would be an error.
  for (const name of after) Deno.symlinkSync("/nowhere", `${directory.path}/events/${name}`);
  await using bus = new DirectoryBus(directory.path);
  for (const resumable of [false, true]) {
    const events = bus.subscribe(">", {
      ...REJECT_ON_LOSS,
      from: "start",
      until: { before: parseNameTime(after[0]) },
      resumable,
    });
    assert.deepEqual(await Array.fromAsync(events, ({ id }) => id), before);
  }
});

Deno.test("a subscription to stored events rejects if they cannot be read", async () => {
  using directory = temporaryDirectory();
  Deno.writeTextFileSync(`${directory.path}/events`, "");
  await using bus = new DirectoryBus(directory.path);
  for (const from of ["start", "latest"] as const) {
    await assert.rejects(bus.subscribe(">", { from, until: "now" }).next(), /not a directory/);
  }
});

Deno.test("a live event that cannot be read is reported once, and the next one is returned", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, []);
  await using bus = new DirectoryBus(path);
  const reported: string[] = [];
  await using events = bus.subscribe(">", { onUnreadable: ({ name }) => void reported.push(name) });
  await events.ready;
  Deno.writeTextFileSync(`${path}/huge`, "");
  Deno.truncateSync(`${path}/huge`, 20_000_000);
  Deno.renameSync(`${path}/huge`, `${path}/events/${nameAt(1)}`);
  make(path, [nameAt(2)]);
  assert.equal((await within(events.next(), "the second event")).value?.id, nameAt(2));
  assert.deepEqual(reported, ["OversizedEventError"]);
});

Deno.test("a subscription that resumes until now returns an event that was published just before", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using publisher = new DirectoryBus(directory.path);
  await bus.publish("other", "");
  await using live = bus.subscribe("n", { resumable: true });
  await live.ready;
  await publisher.publish("n", "first");
  for (const payload of "12345") {
    await within(live.next(), "the last event");
    const from = resumeAt(live);
    await publisher.publish("n", payload);
    assert.deepEqual(await Array.fromAsync(bus.subscribe("n", { from, until: "now" }), (event) => event.text()), [
      payload,
    ]);
  }
});

Deno.test("a subscription to the latest or the retained events refuses an end time", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const from of ["latest", "retained"] as const) {
    assert.throws(() => bus.subscribe(">", { from, until: { before: "2026-05-08T12:00Z" } }), { code: "invalid" });
  }
});

Deno.test("a bus keeps only some MiB of the events that it has published to its own subscriber", async () => {
  using directory = temporaryDirectory();
  const mebibytes = await measuredBy(`
    await using bus = new DirectoryBus(${JSON.stringify(directory.path)}, { sync: false });
    await using events = bus.subscribe("n");
    await events.ready;
    const before = await heldBytes();
    for (let n = 0; n < 32; n++) {
      await bus.publish("n", new Uint8Array(2 ** 20));
      await events.next();
    }
    console.log(Math.max(0, Math.round((await heldBytes() - before) / 2 ** 20)));`);
  assert(mebibytes < 16, `${mebibytes} MiB`);
});
