/** A process with too many open files, which the clients of a server can cause. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { sleep } from "../../../lib/platform/async/timers.ts";
import { Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";
import { probeCapabilities } from "../../../lib/servers/mqtt/capabilities.ts";
import { captureConsole } from "../../support/console.ts";
import { until, within } from "../../support/deadline.ts";
import { storedTexts, takeTexts } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { make, nameAt } from "./bus_files.ts";
import { replace } from "./scripted_watch.ts";

/** Runs the program that has too many open files for a while, and checks that it receives each event and its job. */
async function checkProgram(...args: string[]): Promise<void> {
  using directory = temporaryDirectory();
  Deno.writeTextFileSync(`${directory.path}/event`, "red");
  Deno.writeTextFileSync(`${directory.path}/second`, "green");
  const program = fileURLToPath(new URL("out_of_files_program.ts", import.meta.url));
  const { stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["run", "--no-check", "-A", program, directory.path, ...args],
  }).output();
  const text = new TextDecoder();
  assert.equal(text.decode(stdout), "event red\njob red, attempt 1\nevent green\n", text.decode(stderr));
}

Deno.test("a subscriber and a worker wait for an event while their process has too many open files", () =>
  checkProgram());

Deno.test("a worker gets the job of an event that another process has numbered during a stall", () =>
  checkProgram("stalled"));

Deno.test("a subscription begins once there are file descriptors, and the directory is then watched", async () => {
  using directory = temporaryDirectory();
  make(directory.path, [nameAt(0)]);
  const { readDir, watchFs } = Deno;
  let failures = 0;
  let isFull = true;
  const fail = () => {
    failures++;
    return failWithTooManyFiles();
  };
  const watched = Promise.withResolvers<void>();
  using _readDir = replace("readDir", (path) => isFull ? fail() : readDir(path));
  using _watchFs = replace("watchFs", (paths, options) => {
    if (isFull) fail();
    watched.resolve();
    return watchFs(paths, options);
  });
  using warnings = captureConsole("warn");
  await using bus = new DirectoryBus(directory.path);
  await using events = bus.subscribe("n", { from: "start" });
  const next = events.next();
  await until("another attempt", () => failures > 2);
  isFull = false;
  assert.equal((await within(next, "the event")).value?.id, nameAt(0));
  await within(watched.promise, "the watch");
  const live = events.next();
  const { id } = await bus.publish("n", "red");
  assert.equal((await within(live, "a live event")).value?.id, id);
  assert.equal(
    warnings.messages[0],
    `delivery of new events in ${directory.path} is paused: this process has too many open files`,
  );
});

function failWithTooManyFiles(): never {
  throw new Error("Too many open files (os error 24)");
}

/** Runs a check on a bus whose index has two of three events. Listings fail until the check disposes of `full`. */
async function runWithoutListing(check: (bus: DirectoryBus, full: Disposable) => Promise<void>): Promise<void> {
  using directory = temporaryDirectory();
  make(directory.path, [nameAt(0), nameAt(1)]);
  using _warnings = captureConsole("warn");
  await using bus = new DirectoryBus(directory.path);
  await storedTexts(bus);
  make(directory.path, [nameAt(2)]);
  using full = replace("readDir", failWithTooManyFiles);
  await check(bus, full);
}

Deno.test("while the directory cannot be listed, a subscriber resumes in the index, and other reads fail", () =>
  runWithoutListing(async (bus, full) => {
    assert.deepEqual(await takeTexts(bus.subscribe("n", { from: { after: nameAt(0) }, until: "now" }), 2), [nameAt(1)]);
    for (const read of [() => storedTexts(bus), () => bus.summary(), () => bus.totals()]) {
      await assert.rejects(read, { code: "unavailable", message: /too many open files/ });
    }
    full[Symbol.dispose]();
    assert.equal((await storedTexts(bus)).length, 3);
  }));

Deno.test("while the index cannot be opened, a live subscription waits, and any other one fails", async () => {
  using directory = temporaryDirectory();
  make(directory.path, [nameAt(0), nameAt(1)]);
  using _warnings = captureConsole("warn");
  await using bus = new DirectoryBus(directory.path);
  let failures = 0;
  using full = replaceMethod(Sqlite.prototype, "exec", () => (failures++, failWithTooManyFiles()));
  await assert.rejects(storedTexts(bus), { code: "unavailable", message: /too many open files/ });
  await using events = bus.subscribe("n", { from: { last: 1 } });
  const first = takeTexts(events, 1);
  await until("further attempts", () => failures > 6);
  // The subscription looks again while the new index is still empty.
  const { readDir } = Deno;
  using _slow = replace("readDir", async function* (path) {
    await sleep(300);
    yield* readDir(path);
  });
  full[Symbol.dispose]();
  assert.deepEqual(await first, [nameAt(1)]);
});

Deno.test("a subscription that begins while the directory cannot be listed takes no old event for new", () =>
  runWithoutListing(async (bus, full) => {
    await using fromNow = bus.subscribe("n");
    await using fromLast = bus.subscribe("n", { from: { last: 1 } });
    await Promise.all([fromNow.ready, fromLast.ready]);
    full[Symbol.dispose]();
    assert.deepEqual(await takeTexts(fromNow, 1), [nameAt(2)]);
    assert.deepEqual(await takeTexts(fromLast, 2), [nameAt(1), nameAt(2)]);
  }));

Deno.test("an MQTT server that starts while the directory cannot be listed still offers retained messages", async () => {
  using directory = temporaryDirectory();
  make(directory.path, [nameAt(0)]);
  using _warnings = captureConsole("warn");
  await using bus = new DirectoryBus(directory.path);
  using _full = replace("readDir", failWithTooManyFiles);
  assert((await within(probeCapabilities(bus), "the probes")).hasRetained);
});
