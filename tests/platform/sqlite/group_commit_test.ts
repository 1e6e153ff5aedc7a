/** The queue of a group commit. */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { queueMacrotask } from "../../../lib/platform/async/event_loop.ts";
import { BusError } from "../../../lib/platform/errors/bus_error.ts";
import { type ChangeOptions, CommitQueue } from "../../../lib/platform/sqlite/group_commit.ts";
import { createSqliteError } from "../../backends/store/watched_disk.ts";

/** A change. Its kind is the first letter of its name. */
interface NamedChange extends Omit<ChangeOptions<string>, "kind"> {
  readonly name: string;
  readonly error?: Error;
}

/** Runs changes at once. Returns the changes of each attempt to commit, and the outcome of each change. */
async function runChanges(...changes: NamedChange[]): Promise<{ commits: string[]; outcomes: string[] }> {
  const commits: string[] = [];
  let applied: string[] = [];
  const queue = new CommitQueue<string>(async (changes) => {
    applied = [];
    try {
      await setImmediate();
      for (const { apply } of changes) apply();
    } finally {
      commits.push(applied.join(" "));
    }
  });
  const outcomes = await Promise.all(changes.map(({ name, error, ...options }) => {
    const change = () => {
      applied.push(name);
      if (error !== undefined) throw error;
      return `commit ${commits.length + 1}`;
    };
    return queue.run(change, { ...options, kind: name[0] }).catch((error) => `rejected: ${error.message}`);
  }));
  return { commits, outcomes };
}

Deno.test("a change is synced unless it opts out", async () => {
  const syncs: boolean[] = [];
  const queue = new CommitQueue((changes) => void syncs.push(...changes.map(({ sync }) => sync)));
  await Promise.all([undefined, false].map((sync) => queue.run(() => {}, { kind: "a", sync })));
  assert.deepEqual(syncs, [true, false]);
});

Deno.test("a refused change does not fail the others of its transaction", async () => {
  assert.deepEqual(await runChanges({ name: "a1", error: new BusError("conflict", "stale") }, { name: "a2" }), {
    commits: ["a1 a2"],
    outcomes: ["rejected: stale", "commit 1"],
  });
});

Deno.test("a failed change fails all of its kind, also those that wait, and the other kinds commit again", async () => {
  const fillsTransaction = { bytes: Infinity };
  const found = await runChanges(
    { name: "a1" },
    { name: "b1" },
    { name: "a2", error: new BusError("failed", "broken"), ...fillsTransaction },
    { name: "a3" },
    { name: "b2" },
  );
  assert.deepEqual(found, {
    commits: ["a1 b1 a2", "a1 a2", "b1", "b2"],
    outcomes: ["rejected: broken", "commit 3", "rejected: broken", "rejected: broken", "commit 4"],
  });
});

Deno.test("a lock that has not been released fails all kinds at once", async () => {
  assert.deepEqual(await runChanges({ name: "a1" }, { name: "b1", error: createSqliteError("locked") }), {
    commits: ["a1 b1"],
    outcomes: ["rejected: database is locked", "rejected: database is locked"],
  });
});

Deno.test("other tasks run between the commits of a backlog", async () => {
  let [commits, commitsBeforeTask] = [0, Infinity];
  const write = () => ++commits === 1 && queueMacrotask(() => commitsBeforeTask = commits);
  const queue = new CommitQueue((changes) => changes.forEach(({ apply }) => apply()));
  await Promise.all(Array.from({ length: 10 }, () => queue.run(write, { kind: "write", bytes: Infinity })));
  assert.ok(commitsBeforeTask <= 2, `the task has waited for ${commitsBeforeTask} commits`);
});
