/** A publisher leaves no file of a failed event, and replaces no event of another publisher. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { formatName } from "../../../../lib/backends/store/event_name.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { clockFrom, listNames, make, MOMENT, readPayloads } from "../bus_files.ts";

function failWithIoError(): never {
  throw new Error("Input/output error (os error 5)");
}

const FAULTS: Record<string, () => Disposable> = {
  write: () => replaceMethod(Deno.FsFile.prototype, "writeSync", failWithIoError),
  sync: () => replaceMethod(Deno.FsFile.prototype, "sync", () => Promise.try(failWithIoError)),
  rename: () => replaceMethod(Deno, "renameSync", failWithIoError),
};

for (const [step, injectFault] of Object.entries(FAULTS)) {
  Deno.test(`a publisher reports the reason and leaves no file when its ${step} fails`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    await using bus = new DirectoryBus(path);
    await bus.publish("n", "stored");
    using _fault = injectFault();
    await assert.rejects(bus.publish("n", "failed"), /cannot publish to .*: input\/output error/);
    assert.deepEqual([readPayloads(path), [...Deno.readDirSync(`${path}/tmp`)]], [["stored"], []]);
  });
}

Deno.test("a publisher skips a taken name also after it has published many events", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  // By then, the publisher checks its names with another, faster call.
  const count = 800;
  const taken = formatName(MOMENT + BigInt(count - 1), "n");
  make(path, [taken], "theirs");
  await using bus = new DirectoryBus(path, { clock: clockFrom(MOMENT), sync: false });
  await Promise.all(Array.from({ length: count }, () => bus.publish("n", "")));
  assert.deepEqual([Deno.readTextFileSync(`${path}/events/${taken}`), listNames(path).length], ["theirs", count + 1]);
});
