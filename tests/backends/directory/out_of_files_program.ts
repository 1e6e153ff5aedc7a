/**
 * Reads a bus while its process has too many open files. Prints each event and job that comes after that. The argument
 * is a directory. It contains the bus, and the files `event` and `second` that become its events. With the further
 * argument `stalled`, the first event gets its number only after the bus has stalled.
 */
import assert from "node:assert/strict";
import { openSharedIndex } from "../../../lib/backends/directory/index/open.ts";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { PinnedPath } from "../../../lib/platform/files/pinned_path.ts";
import { LIBC_PATH } from "../../../lib/platform/runtime/libc.ts";
import { captureConsole } from "../../support/console.ts";
import { until, within } from "../../support/deadline.ts";
import { make, nameAt } from "./bus_files.ts";
import { replace } from "./scripted_watch.ts";

// WORKAROUND(Deno 2.9.6): Deno prepares for signals a moment after its start, and panics if it then gets no file
// descriptor. A listener makes it prepare now.
Deno.addSignalListener("SIGUSR2", () => {});

const RLIMIT_NOFILE = Deno.build.os === "darwin" ? 8 : 7;
const MAX_OPEN_FILES = 100n;
const libc = Deno.dlopen(LIBC_PATH, { setrlimit: { parameters: ["i32", "buffer"], result: "i32" } });

function setOpenFileLimit(limit: bigint): void {
  assert.equal(libc.symbols.setrlimit(RLIMIT_NOFILE, BigUint64Array.of(limit, MAX_OPEN_FILES)), 0);
}

const [directory, mode] = Deno.args;
using warnings = captureConsole("warn");
const hasStalled = () => warnings.messages.length > 0;
const path = `${directory}/bus`;
make(path, []);
await using bus = new DirectoryBus(path);
await using events = bus.subscribe(">", { onUnreadable: ({ message }) => console.log(message) });
await using jobs = bus.work("g", "n");
await Promise.all([events.ready, jobs.ready]);
const next = Promise.all([events.next(), jobs.next()]);
const index = await openSharedIndex(new PinnedPath(path));

// To use up all descriptors would not suffice. A worker closes and reopens a file at each poll, and a listing in
// another thread could take the descriptor in between. That would end the stall.
setOpenFileLimit(0n);
Deno.renameSync(`${directory}/event`, `${path}/events/${nameAt(0)}`);
if (mode === "stalled") await until("the stall", hasStalled);
// As if another process had synced and numbered the event.
index?.add([nameAt(0)]);
// The subscription waits. The worker has given its job back, unless the stall has hidden that job.
await until("the subscription", () => events.caughtUp === false);
await until("the worker", async () => hasStalled() || (await bus.groups.jobs("g", ["retrying"])).length > 0);
const addSecond = () => Deno.renameSync(`${directory}/second`, `${path}/events/${nameAt(1)}.second`);
if (mode === "stalled") {
  // The worker now reads an index in memory, which stalls, too. This write waits until the worker has searched that.
  await until("the second stall", () => warnings.messages.length > 1);
  await bus.groups.resume("g");
} else {
  // This process has to sync the second event by itself, or to list the directory if its barrier has failed.
  const attempt = Promise.withResolvers<void>();
  const { openSync, readDir } = Deno;
  using _openSync = replace("openSync", (file, options) => {
    if (file === `${path}/events`) attempt.resolve();
    return openSync(file, options);
  });
  using _readDir = replace("readDir", (file) => {
    attempt.resolve();
    return readDir(file);
  });
  addSecond();
  await attempt.promise;
}
setOpenFileLimit(MAX_OPEN_FILES);
// End the stall before the worker's next poll does.
if (mode === "stalled") await bus.summary();

const [{ value: event }, { value: job }] = await within(next, "the event and its job");
console.log(`event ${event?.text()}`);
console.log(`job ${job?.text()}, attempt ${job?.attempt}`);
await job?.ack();
// Any earlier, this event would have woken the worker.
if (mode === "stalled") addSecond();
console.log(`event ${(await events.next()).value?.text()}`);
