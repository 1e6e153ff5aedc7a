/** The worker of docs/9p.md that needs no mount. `mount_test.ts` runs the examples that need one. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { until } from "../../support/deadline.ts";
import { shell, startServer } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { readExamples } from "./examples.ts";

Deno.test("the loop with ollie 9p in docs/9p.md works off jobs, and retries one that fails", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`, `${directory.path}/bus`);
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  const [, loop] = readExamples("docs/9p.md", "\n## Run jobs\n", "sh");
  const handler = `${directory.path}/resize.sh`;
  // The command fails at its first job.
  Deno.writeTextFileSync(handler, '#!/bin/sh\necho "$1" >> handled; [ "$(wc -l < handled)" -gt 1 ]\n', { mode: 0o755 });
  const ended = shell(loop, { cwd: directory.path, env: { OLLIE_9P: address } });
  await until("the group", async () => (await bus.groups.list()).length === 1);
  for (const topic of ["image.a", "text", "image.b"]) await bus.publish(topic, `about ${topic}`);
  await until("the jobs", async () => (await bus.groups.list())[0].done === 2);
  await running[Symbol.asyncDispose]();
  await ended;
  assert.deepEqual(Deno.readTextFileSync(`${directory.path}/handled`).split("\n").sort(), [
    "",
    "about image.a",
    "about image.a",
    "about image.b",
  ]);
});
