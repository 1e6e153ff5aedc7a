/** The latest and the retained event of a directory after its clock went back. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import type { RawPublishOptions } from "../../../lib/core/bus/bus.ts";
import { secondsLater } from "../../support/clock.ts";
import { pruneDirectory } from "../../support/prune.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const RETAINED = { headers: { retain: "true" } };
const YEAR_SECONDS = 365 * 86_400;

/** Dates the last change of `events/` as a file system with the clock of this process would. */
function touchEvents(path: string): void {
  Deno.utimeSync(`${path}/events`, new Date(Date.now()), new Date(Date.now()));
}

/** Publishes as a new process whose machine's clock is some seconds ahead. Returns the event's time in milliseconds. */
async function publishAt(seconds: number, path: string, topic: string, text: string, options?: RawPublishOptions) {
  using _clock = secondsLater(seconds);
  await using bus = new DirectoryBus(path);
  const { id, time } = await bus.publish(topic, text, { ...RETAINED, ...options });
  Deno.utimeSync(`${path}/events/${id}`, new Date(Date.now()), new Date(Date.now()));
  touchEvents(path);
  return Date.parse(time);
}

/** Returns the retained events of a filter, and checks that they are the latest ones, too. */
async function readState(seconds: number, path: string, filter = "valve"): Promise<string> {
  using _clock = secondsLater(seconds);
  await using bus = new DirectoryBus(path);
  const read = async (from: "latest" | "retained") =>
    (await Array.fromAsync(bus.subscribe(filter, { from, until: "now" }), (event) => event.text())).sort().join();
  const retained = await read("retained");
  assert.equal(await read("latest"), retained);
  return retained;
}

for (const behind of [20, 1200, YEAR_SECONDS]) {
  for (const hasReader of [false, true]) {
    const when = `the clock went back by ${behind} s ${hasReader ? "after" : "without"} a read`;
    Deno.test(`the state is what was published last when ${when}`, async () => {
      using directory = temporaryDirectory();
      const { path } = directory;
      await publishAt(behind / 2, path, "valve.a", "ajar");
      for (const topic of ["valve.a", "valve.b"]) await publishAt(behind, path, topic, "open");
      if (hasReader) assert.equal(await readState(behind, path, "valve.*"), "open,open");
      await publishAt(0, path, "valve.a", "closing");
      await publishAt(1, path, "valve.a", "closed");
      await publishAt(2, path, "valve.b", "shut");
      await publishAt(behind + 300, path, "sensor", "21");
      assert.equal(await readState(behind + 310, path, "valve.*"), "closed,shut");
      Deno.removeSync(`${path}/index`, { recursive: true });
      assert.equal(await readState(behind + 310, path, "valve.*"), "closed,shut");
      await publishAt(behind + 320, path, "valve.a", "leaking");
      assert.equal(await readState(behind + 330, path, "valve.*"), "leaking,shut");
    });
  }
}

Deno.test("events keep their order of publication when the clock goes back again and again", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const clocks = [3000, 2000, 2500, 2200, 0, 900, 0];
  for (const [at, seconds] of clocks.entries()) await publishAt(seconds, path, "valve", `${at}`);
  await publishAt(4000, path, "sensor", "21");
  assert.equal(await readState(4000, path), "6");
  using _clock = secondsLater(4000);
  await using bus = new DirectoryBus(path);
  const events = bus.subscribe("valve", { from: "start", until: "now", resumable: true });
  assert.equal((await Array.fromAsync(events, (event) => event.text())).join(""), "0123456");
});

Deno.test("a running publisher sets the state when its clock goes back during a write", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  {
    // The last change of `events/` has the earlier time already.
    using _clock = secondsLater(1200);
    await bus.publish("valve", "open", RETAINED);
  }
  await bus.publish("valve", "closed", RETAINED);
  await publishAt(1500, path, "sensor", "21");
  assert.equal(await readState(1500, path), "closed");
});

Deno.test("a small step back dates the events of each process after the stored ones", async () => {
  using directory = temporaryDirectory();
  const times = [];
  for (const seconds of [30, 0, 10, 20, 30, 32]) times.push(await publishAt(seconds, directory.path, "valve", "x"));
  assert.deepEqual(times, [...new Set(times)].sort());
});

Deno.test("a jump into the future does not misdate the events after it", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await publishAt(YEAR_SECONDS, path, "valve", "wrong");
  assert(await publishAt(0, path, "valve", "right", { ttlMs: 3_600_000 }) <= Date.now() + 1000);
  assert.equal(await readState(0, path), "right");
  assert.equal(await readState(7200, path), "");
});

Deno.test("an import with an old time does not replace the state after the clock went back", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  for (const topic of ["valve.a", "valve.b"]) await publishAt(1200, path, topic, "open");
  await publishAt(0, path, "valve.a", "closed");
  await publishAt(1500, path, "valve.a", "old", { time: "2020-01-01T00:00:00Z" });
  await publishAt(1500, path, "valve.b", "old", { time: new Date(Date.now() + 600_000).toISOString() });
  assert.equal(await readState(1500, path, "valve.*"), "closed,open");
});

Deno.test("a step is recorded when prune is the first to change the directory after it", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await publishAt(-7200, path, "log", "old", { headers: undefined });
  await publishAt(1200, path, "valve", "open");
  assert.equal((await pruneDirectory(path, { olderThanMs: 3_600_000 })).events, 1);
  await publishAt(0, path, "valve", "closed");
  await publishAt(1500, path, "sensor", "21");
  assert.equal(await readState(1500, path), "closed");
});

for (const limits of [{ keepPerTopic: 1 }, { keep: 0, keepLatest: true }, { olderThanMs: 1 }]) {
  Deno.test(`prune with ${JSON.stringify(limits)} keeps the state after the clock went back`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    await publishAt(1200, path, "valve", "open");
    await publishAt(0, path, "valve", "closed");
    await publishAt(1500, path, "sensor", "21");
    using _clock = secondsLater(1600);
    await pruneDirectory(path, limits);
    assert.equal(await readState(0, path), "closed");
  });
}

Deno.test("a server's check that it can write hides no step of the clock", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await publishAt(1200, path, "valve", "open");
  await using bus = new DirectoryBus(path);
  await bus.checkWritable(true);
  await publishAt(0, path, "valve", "closed");
  await publishAt(1500, path, "sensor", "21");
  assert.equal(await readState(1510, path), "closed");
});

Deno.test("the record of a step is private in a private bus", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  Deno.chmodSync(path, 0o755);
  await publishAt(1200, path, "valve", "open");
  await publishAt(0, path, "valve", "closed");
  assert.equal(Number(Deno.statSync(`${path}/clock-steps`).mode) & 0o077, 0);
});
