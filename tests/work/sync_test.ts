import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { temporaryDirectory } from "../support/temporary.ts";

/** Returns the order in which an answer is written, synced to the disk, and reported. */
async function stepsOfAnswer(sync: boolean): Promise<string[]> {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using jobs = bus.work("g", ">", { sync });
  await jobs.ready;
  await bus.publish("a", "x");
  const { value: job } = await jobs.next();
  const steps: string[] = [];
  const { prototype } = Deno.FsFile;
  const { writeSync, syncData } = prototype;
  prototype.writeSync = function (bytes) {
    if (new TextDecoder().decode(bytes).includes('"done"')) steps.push("written");
    return writeSync.call(this, bytes);
  };
  prototype.syncData = async function () {
    await syncData.call(this);
    steps.push("synced");
  };
  try {
    await job?.ack();
    return [...steps, "reported"];
  } finally {
    Object.assign(prototype, { writeSync, syncData });
  }
}

Deno.test("with sync, an answer to a job is reported only after it is synced to the disk", async () => {
  assert.deepEqual(await stepsOfAnswer(true), ["written", "synced", "reported"]);
  assert.deepEqual(await stepsOfAnswer(false), ["written", "reported"]);
});
