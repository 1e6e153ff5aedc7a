/** A failed sync of `events/` fails its publisher. The readers of the same process go on. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { captureConsole } from "../../support/console.ts";
import { until } from "../../support/deadline.ts";
import { replaceSyncs } from "../../support/disk_steps.ts";
import { awaitReady, storedTexts, takeJob, takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Fails each sync of `events/`, as a disk with an I/O error does. */
function failEventSyncs(bus: string, onFailure = () => {}): Disposable {
  return replaceSyncs(bus, (path) => {
    if (path !== "events") return;
    onFailure();
    throw new Error("Input/output error (os error 5)");
  });
}

Deno.test("a subscriber and a worker outlast a failed sync, and receive its event after the next one", async () => {
  using directory = temporaryDirectory();
  using warnings = captureConsole("warn");
  await using bus = new DirectoryBus(directory.path);
  await using jobs = await awaitReady(bus.work("g"));
  await using events = await awaitReady(bus.subscribe("n"));
  const receiving = Promise.all([takeTexts(events, 1), takeJob(jobs).then((job) => job.text())]);
  {
    let failures = 0;
    using _ = failEventSyncs(directory.path, () => failures++);
    await assert.rejects(bus.publish("n", "1"), { code: "unknown-outcome" });
    assert.equal(await Promise.race([receiving, until("several attempts", () => failures > 5)]), undefined);
  }
  assert.deepEqual(await receiving, [["1"], "1"]);
  assert.deepEqual(warnings.messages, [
    `delivery from ${directory.path} is paused: its new events cannot be synced: input/output error; check its disk`,
  ]);
});

Deno.test("a subscriber and a worker that begin while syncs fail start after the stored events", async () => {
  using directory = temporaryDirectory();
  using _warnings = captureConsole("warn");
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("n", "stored");
  using failure = failEventSyncs(directory.path);
  await using events = bus.subscribe("n");
  await using jobs = bus.work("g", "n", { from: "now" });
  await until("the database", () => Array.from(Deno.readDirSync(directory.path)).some(({ name }) => name === "work"));
  await assert.rejects(storedTexts(bus), /new events cannot be synced/);
  failure[Symbol.dispose]();
  await Promise.all([events.ready, jobs.ready]);
  await bus.publish("n", "live");
  assert.deepEqual([await takeTexts(events, 1), (await takeJob(jobs)).text()], [["live"], "live"]);
});
