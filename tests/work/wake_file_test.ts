import assert from "node:assert/strict";
import { WakeFile } from "../../lib/backends/directory/work/wake_file.ts";
import { within } from "../support/deadline.ts";
import { temporaryDirectory } from "../support/temporary.ts";

Deno.test("a worker does not wait for a named pipe that another user has put in the place of the wake file", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const group = `${path}/work/g`;
  Deno.mkdirSync(`${path}/events`);
  Deno.mkdirSync(group, { recursive: true });
  Deno.chmodSync(group, 0o775);
  let changed = Promise.withResolvers<void>();
  const wake = new WakeFile(path, `${group}/wake`);
  wake.watch(() => changed.resolve());
  try {
    assert((await new Deno.Command("mkfifo", { args: [`${group}/pipe`] }).output()).success);
    changed = Promise.withResolvers();
    Deno.renameSync(`${group}/pipe`, `${group}/wake`);
    await within(changed.promise, "the change");
  } finally {
    // If Deno waits for the pipe, this ends the wait. Otherwise the test would never end.
    Deno.openSync(`${group}/wake`, { read: true, write: true }).close();
    wake[Symbol.dispose]();
  }
});
