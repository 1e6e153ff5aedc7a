/** The queue of a group commit. */
import assert from "node:assert/strict";
import { queueMacrotask } from "../../../lib/platform/async/event_loop.ts";
import { CommitQueue } from "../../../lib/platform/sqlite/group_commit.ts";

Deno.test("other tasks run between the commits of a backlog", async () => {
  let [commits, commitsBeforeTask] = [0, Infinity];
  const write = () => ++commits === 1 && queueMacrotask(() => commitsBeforeTask = commits);
  const queue = new CommitQueue((changes) => changes.forEach(({ apply }) => apply()));
  await Promise.all(Array.from({ length: 10 }, () => queue.run(write, { kind: "write", bytes: Infinity })));
  assert.ok(commitsBeforeTask <= 2, `the task has waited for ${commitsBeforeTask} commits`);
});
