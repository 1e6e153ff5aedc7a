/** Unpacks the sample buses of each format, which `make.sh` has written with the Ollie of that format. */
import assert from "node:assert/strict";
import { Sqlite } from "../../../../lib/platform/sqlite/sqlite.ts";

export const STORES = ["directory", "database"] as const;

/** The payloads of a sample's events on `mail.*`. Each names the state of its job. */
export const MAILS = ["done", "dead", "retrying", "running", "waiting", "cancelled"];

/** Returns the address of a bus in a directory, its cursor, and the file that has its format. */
export function locateBus(store: typeof STORES[number], directory: string) {
  const path = `${directory}/${store}`;
  const cursor = `${path}.cursor`;
  return store === "directory"
    ? { address: path, cursor, file: `${path}/work/groups.db` }
    : { address: `sqlite:${path}`, cursor, file: path };
}

/** Unpacks a sample of a format into a directory. */
export function unpackSample(
  format: number | `${number}-${"attempts" | "events"}`,
  store: typeof STORES[number],
  directory: string,
) {
  const args = ["-xzf", `${import.meta.dirname}/${format}.tar.gz`, "-C", directory];
  assert(new Deno.Command("tar", { args }).outputSync().success, `format ${format} has no sample; run make.sh`);
  return locateBus(store, directory);
}

/** Returns the number and the tables of a file, without changing it. */
export function readTables(file: string): string {
  using resources = new DisposableStack();
  const sql = resources.adopt(new Sqlite(file, { readOnly: true }), (sql) => sql.close());
  return `${sql.readPragma("user_version")}\n${sql.readSchema()}`;
}

/** Sets the clock back to just after a sample was made, when its key holds and its retry is not due. */
export function rewindClock(directory: string): Disposable {
  const { now } = Date;
  const ageMs = now() - Number(Deno.statSync(`${directory}/database`).mtime) - 1000;
  Date.now = () => now() - ageMs;
  return { [Symbol.dispose]: () => void (Date.now = now) };
}
