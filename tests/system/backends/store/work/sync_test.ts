/** The system calls of workers. */
import assert from "node:assert/strict";
import { DirectoryBus, type RawWorkOptions } from "../../../../../lib/backends/mod.ts";
import { OLLIE } from "../../../../support/ollie.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

const JOBS = 10;

/** Returns the command that drains the group of a directory. */
type Drain = (path: string) => string[];

function drainByCommand(...options: string[]): Drain {
  return (path) => [...OLLIE, "work", "-g", "g", "--drain", ...options, path, "--", "true"];
}

/** A loop asks for a job after the last one is recorded, so the start of a job has a commit of its own. */
function drainByLoop(options: RawWorkOptions): Drain {
  const program = `import { openRawBus } from "${import.meta.resolve("../../../../../lib/backends/mod.ts")}";
    await using bus = await openRawBus(Deno.args[0]);
    const jobs = bus.work("g", "a", ${JSON.stringify(options)});
    for (let count = 0; count < ${JOBS}; count++) await (await jobs.next()).value.ack();`;
  return (path) => [Deno.execPath(), "eval", program, path];
}

/** Drains a group. Returns how often the worker has synced the log of the database. */
async function countSyncs(drain: Drain): Promise<number> {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (let i = 0; i < JOBS; i++) await bus.publish("a", "");
  const trace = `${directory.path}/trace`;
  const strace = ["-f", "--seccomp-bpf", "-y", "-e", "trace=fsync,fdatasync", "-o", trace];
  const args = [...strace, ...drain(directory.path)];
  assert((await new Deno.Command("strace", { args }).output()).success);
  return Deno.readTextFileSync(trace).split("\n").filter((line) => line.includes(".db-wal>")).length;
}

Deno.test("the end of each job is synced to the disk, unless the worker has --no-sync", async () => {
  const [synced, plain] = [await countSyncs(drainByCommand()), await countSyncs(drainByCommand("--no-sync"))];
  assert(synced >= JOBS && plain < JOBS, `${synced} and ${plain} calls`);
});

Deno.test("the start of a job is synced only in a group with a rate", async () => {
  const plain = await countSyncs(drainByLoop({}));
  const limited = await countSyncs(drainByLoop({ rate: { jobs: 1000, periodMs: 1000 } }));
  assert(plain < 2 * JOBS && limited >= 2 * JOBS, `${plain} and ${limited} calls`);
});

Deno.test("the start of a job shares the sync of the last one's end", async () => {
  const limited = await countSyncs(drainByCommand("--rate", "1000/s"));
  assert(limited < 2 * JOBS, `${limited} calls`);
});
