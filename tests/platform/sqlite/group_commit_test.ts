/** The queue of a group commit. */
import assert from "node:assert/strict";
import { queueMacrotask } from "../../../lib/platform/async/event_loop.ts";
import { applyCommands, CommitQueue } from "../../../lib/platform/sqlite/group_commit.ts";

Deno.test("other tasks run between the commits of a writer in the caller's thread", async () => {
  let [commits, commitsBeforeTask] = [0, Infinity];
  const writer = {
    write() {
      if (++commits === 1) queueMacrotask(() => commitsBeforeTask = commits);
    },
  };
  const queue = new CommitQueue<typeof writer>(({ commands }) => Promise.resolve(applyCommands(writer, commands)));
  await Promise.all(Array.from({ length: 10 }, () => queue.run("write", [], { bytes: Infinity })));
  assert.ok(commitsBeforeTask <= 2, `the task has waited for ${commitsBeforeTask} commits`);
});
