/** `reloadOnChange`: when files are read again, and in which order. */
import assert from "node:assert/strict";
import { reloadOnChange } from "../../../lib/cli/server/server_files.ts";
import { captureConsole } from "../../support/console.ts";
import { within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a slow read ends before the next one begins, so that the newest stays in force", async () => {
  const steps: string[] = [];
  const [first, second, begun] = [0, 1, 2].map(() => Promise.withResolvers<void>());
  using _ = reloadOnChange("test", [], async () => {
    steps.push("begin");
    begun.resolve();
    if (steps.length === 1) await first.promise;
    steps.push("end");
    if (steps.length === 4) second.resolve();
  });
  Deno.kill(Deno.pid, "SIGHUP");
  await begun.promise;
  const signalled = new Promise<void>((resolve) => {
    const listener = () => {
      Deno.removeSignalListener("SIGHUP", listener);
      resolve();
    };
    Deno.addSignalListener("SIGHUP", listener);
  });
  Deno.kill(Deno.pid, "SIGHUP");
  await signalled;
  first.resolve();
  await second.promise;
  assert.deepEqual(steps, ["begin", "end", "begin", "end"]);
});

Deno.test("a file whose permissions change is read again", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/tokens`;
  Deno.writeTextFileSync(file, "a ann\n");
  const read = Promise.withResolvers<void>();
  using _ = reloadOnChange("test", [file], () => Promise.resolve(read.resolve()));
  Deno.chmodSync(file, 0o400);
  await within(read.promise, "the reload");
});

Deno.test("a file that changes twice in a second is read again", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/tokens`;
  Deno.writeTextFileSync(file, "a ann\n");
  const read = Promise.withResolvers<void>();
  using _ = reloadOnChange("test", [file], () => read.resolve());
  const getTime = () => Deno.statSync(file).mtime?.getTime();
  const first = getTime();
  // The clock of the file system advances by some milliseconds at a time.
  do Deno.writeTextFileSync(file, "b bob\n"); while (getTime() === first);
  await within(read.promise, "the reload");
});

Deno.test("a reload that has failed is repeated without a further change", async () => {
  using _log = captureConsole("error");
  const repeated = Promise.withResolvers<void>();
  let calls = 0;
  using _ = reloadOnChange("test", [], () => ++calls === 1 ? assert.fail("too many open files") : repeated.resolve());
  Deno.kill(Deno.pid, "SIGHUP");
  await within(repeated.promise, "the second reload");
});
