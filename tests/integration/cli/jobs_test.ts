/** `ollie jobs` in a terminal. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/directory/mod.ts";
import { threeJobs } from "../../cli/commands/three_jobs.ts";
import { OLLIE, Running } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("ollie jobs --watch updates the table when jobs are added", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const [id] = await threeJobs(bus);
  await using terminal = new Running(["script", "-qec", `${OLLIE.join(" ")} jobs -w ${directory.path}`, "/dev/null"]);
  const deadJobs = async () => {
    for (let line; (line = await terminal.stdout.next()) !== undefined;) {
      if (/^g /.test(line)) return line.split(/\s+/)[5];
    }
  };
  assert.equal(await deadJobs(), "1");
  await bus.groups.drop("g", [id]);
  while (await deadJobs() !== "0");
});
