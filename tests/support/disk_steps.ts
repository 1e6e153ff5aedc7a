/** Records the order of this process's syncs, renames, removals and commits, and delays or fails its syncs. */
import assert from "node:assert/strict";
import { relative } from "node:path";
import { Sqlite } from "../../lib/platform/sqlite/sqlite.ts";
import { replaceMethod } from "./replace.ts";

/** The steps of a commit, by the value of `PRAGMA synchronous`. With the first, a power cut can damage the database. */
const COMMITS = ["commit unsafely", "commit", "commit and sync"];

/** Returns the path of a file within a directory, without the time of an event or the random part of a name. */
function shortenPath(directory: string, path: string | URL): string {
  return relative(directory, String(path)).replace(/\/\d{4}-.*_/, "/").replace(/-[0-9a-f-]{36}/, "") || ".";
}

/**
 * Calls a function in the place of each sync, until the end of the block. A blocking sync does not wait for its result.
 *
 * @param onSync receives the short path under which the file was opened, such as `tmp/TOPIC`
 */
export function replaceSyncs(directory: string, onSync: (path: string) => unknown): Disposable {
  const { openSync } = Deno;
  return replaceMethod(Deno, "openSync", (path, options) => {
    const file = openSync(path, options);
    file.sync = async () => void await onSync(shortenPath(directory, path));
    file.syncSync = () => void onSync(shortenPath(directory, path));
    return file;
  });
}

/** Fails each sync of one short path with the error of a code, until the end of the block. */
export function failSyncs(directory: string, failingPath: string, code = "EIO"): Disposable {
  return replaceSyncs(directory, (path) => {
    if (path === failingPath) throw Object.assign(new Error("the disk has failed"), { code });
  });
}

/** Returns the steps that have ended when an action resolves, such as `sync events` and `commit work/groups.db`. */
export async function recordSteps(directory: string, action: () => unknown): Promise<string[]> {
  const steps: string[] = [];
  const record = (step: string, path: string | URL) => void steps.push(`${step} ${shortenPath(directory, path)}`);
  const { openSync, renameSync, linkSync } = Deno;
  const { transaction } = Sqlite.prototype;
  using _open = replaceMethod(Deno, "openSync", (path, options) => {
    const file = openSync(path, options);
    const [sync, syncSync] = [file.sync.bind(file), file.syncSync.bind(file)];
    file.sync = () => sync().then(() => record("sync", path));
    file.syncSync = () => {
      syncSync();
      record("sync", path);
    };
    return file;
  });
  using _rename = replaceMethod(Deno, "renameSync", (from, to) => {
    renameSync(from, to);
    // Prune removes a file by moving it into its trash directory.
    if (to.toString().includes("/unfinished-removed-")) record("remove", from);
    else record("rename to", to);
  });
  using _link = replaceMethod(Deno, "linkSync", (from, to) => {
    linkSync(from, to);
    record("link to", to);
  });
  using _commit = replaceMethod(Sqlite.prototype, "transaction", function <Result>(this: Sqlite, change: () => Result) {
    const result = transaction.bind(this)(change);
    record(COMMITS[this.readPragma("synchronous")], this.path ?? directory);
    return result;
  });
  await action();
  return [...steps];
}

/** Asserts that steps have come in stages. Those of one stage run at once, so their order is free. */
export function assertStages(steps: readonly string[], ...stages: readonly (readonly string[])[]): void {
  const rest = [...steps];
  const found = stages.map(({ length }) => rest.splice(0, length).sort());
  assert.deepEqual([...found, ...rest], stages.map((stage) => stage.toSorted()));
}

/** Asserts that some steps have come in an order, with any others between them. */
export function assertOrder(steps: readonly string[], ...expected: readonly string[]): void {
  let next = 0;
  for (const step of steps) if (step === expected[next]) next++;
  assert.equal(next, expected.length, `"${expected[next]}" is missing or too early in:\n${steps.join("\n")}`);
}
