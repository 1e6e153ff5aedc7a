import assert from "node:assert/strict";
import { BusError } from "../../mod.ts";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { within } from "../support/deadline.ts";
import { temporaryDirectory } from "../support/temporary.ts";

Deno.test("a worker whose signal is already aborted receives no jobs", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using jobs = bus.work("g", ">", { signal: AbortSignal.abort() });
  assert.deepEqual(await jobs.next(), { done: true, value: undefined });
});

Deno.test("a group continues after a disk that has failed for a moment", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const first = bus.work("g");
  await first.ready;
  await bus.publish("a", "x");
  const { value: job } = await first.next();
  const { prototype } = Deno.FsFile;
  const { writeSync } = prototype;
  prototype.writeSync = () => {
    throw new Error("input/output error (os error 5)");
  };
  try {
    await assert.rejects(job?.ack() ?? Promise.resolve(), BusError);
    await assert.rejects(first.return(), BusError);
  } finally {
    prototype.writeSync = writeSync;
  }
  await using second = bus.work("g", undefined, { backoffMs: [1, 1] });
  assert.equal((await within(second.next(), "the job again")).value?.text(), "x");
});
