/** The system calls of `ollie work`. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../../lib/backends/directory/mod.ts";
import { OLLIE } from "../../../../support/ollie.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

const JOBS = 10;

/** Drains a group. Returns how often the worker has synced the log of the database. */
async function countSyncs(...options: string[]): Promise<number> {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (let i = 0; i < JOBS; i++) await bus.publish("a", "");
  const trace = `${directory.path}/trace`;
  const strace = ["-f", "--seccomp-bpf", "-y", "-e", "trace=fsync,fdatasync", "-o", trace];
  const args = [...strace, ...OLLIE, "work", "-g", "g", "--drain", ...options, directory.path, "--", "true"];
  assert((await new Deno.Command("strace", { args }).output()).success);
  return Deno.readTextFileSync(trace).split("\n").filter((line) => line.includes(".db-wal>")).length;
}

Deno.test("the end of each job is synced to the disk, unless the worker has --no-sync", async () => {
  const [synced, plain] = [await countSyncs(), await countSyncs("--no-sync")];
  assert(synced >= JOBS && plain < JOBS, `${synced} and ${plain} calls`);
});

Deno.test("the start of a job is synced only in a group with a rate", async () => {
  const [plain, limited] = [await countSyncs(), await countSyncs("--rate", "1000/s")];
  assert(plain < 2 * JOBS && limited >= 2 * JOBS, `${plain} and ${limited} calls`);
});
