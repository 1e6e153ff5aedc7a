/** Watches that read the kernel's queue: directly, for a confined worker, and in the command line. */
import assert from "node:assert/strict";
import { isDenoBefore } from "../../../lib/system/deno_version.ts";
import { inotifyWatch, openInotify } from "../../../lib/system/linux/inotify.ts";
import { openLibc } from "../../../lib/system/linux/libc.ts";
import { serveSystemCalls } from "../../../lib/system/linux/system_calls_port.ts";
import { unlessMissing } from "../../../lib/system/missing_file.ts";
import { OLLIE, Running } from "../../cli/ollie.ts";
import { until, within } from "../../deadline.ts";
import { temporaryDirectory } from "../../temporary.ts";

const libc = openLibc()?.symbols;
// Another thread closes a watch, which may end after the test.
const options = { ignore: libc === undefined, sanitizeOps: false };

/** Returns the masks of the watches that a process has on a directory. */
function watchesOf(pid: number, path: string): string[] {
  const watch = new RegExp(`^inotify wd:\\w+ ino:${Deno.statSync(path).ino?.toString(16)} sdev:\\w+ mask:(\\w+)`, "m");
  return Array.from(Deno.readDirSync(`/proc/${pid}/fdinfo`)).flatMap(({ name }) => {
    return watch.exec(unlessMissing(() => Deno.readTextFileSync(`/proc/${pid}/fdinfo/${name}`)) ?? "")?.[1] ?? [];
  });
}

/**
 * Changes a directory before any watch event is read. Returns the watch events up to the end of the watch. The change must
 * open no file in this process: a program that another test starts would keep it open for a moment.
 */
async function watched(change: (path: string) => void): Promise<string[]> {
  using directory = temporaryDirectory();
  const path = `${directory.path}/events`;
  Deno.mkdirSync(path);
  const watch = inotifyWatch((libc && openInotify(libc, path)) ?? assert.fail("no watch"));
  change(path);
  const events = await within(Array.fromAsync(watch, ({ kind, paths }) => `${kind} ${paths}`), "the end of the watch");
  watch.close();
  return events;
}

Deno.test("a watch reports each change of a burst in order, until its directory is removed", options, async () => {
  const names = Array.from({ length: 1000 }, (_, i) => `grün${i}`);
  const events = await watched((path) => {
    for (const name of names) {
      Deno.symlinkSync("x", `${path}/new`);
      Deno.renameSync(`${path}/new`, `${path}/${name}`);
      Deno.removeSync(`${path}/${name}`);
    }
    Deno.removeSync(path);
  });
  assert.deepEqual(
    events,
    names.flatMap((name) => ["create new", "remove new", `rename ${name}`, `remove ${name}`]),
  );
});

Deno.test("a watch reports that a writer has closed a file", options, async () => {
  const events = await watched((path) => {
    new Deno.Command("sh", { args: ["-c", 'echo red > "$0/color"; rm -r "$0"', path] }).outputSync();
  });
  assert.deepEqual(events, ["create color", "access color", "remove color"]);
});

Deno.test("a watch ends when the kernel's queue overflows", options, async () => {
  const limit = Number(Deno.readTextFileSync("/proc/sys/fs/inotify/max_queued_events"));
  const events = await watched((path) => {
    Deno.mkdirSync(`${path}/0`);
    for (let i = 0; i < limit / 2; i++) Deno.renameSync(`${path}/${i}`, `${path}/${i + 1}`);
  });
  assert.equal(events.length, limit);
});

Deno.test("a watch follows no symbolic link", options, () => {
  using directory = temporaryDirectory();
  Deno.symlinkSync(directory.path, `${directory.path}/link`);
  assert.equal(libc && openInotify(libc, `${directory.path}/link`), undefined);
});

Deno.test("a worker can watch only the directory that its process names", options, async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const code = `
    import { inotifyWatch } from "${import.meta.resolve("../../../lib/system/linux/inotify.ts")}";
    import { systemCallsOver } from "${import.meta.resolve("../../../lib/system/linux/system_calls_port.ts")}";
    onmessage = async ({ data: path, ports }) => {
      const calls = systemCallsOver(ports[0]);
      const watch = inotifyWatch(calls.openInotify(path));
      const events = watch[Symbol.asyncIterator]();
      Deno.mkdirSync(path + "/new");
      const { value } = await events.next();
      const pending = events.next();
      watch.close();
      postMessage([value, (await pending).done, calls.openInotify(path + "/..")]);
    };`;
  const worker = new Worker(`data:text/javascript,${encodeURIComponent(code)}`, { type: "module" });
  const { port1, port2 } = new MessageChannel();
  serveSystemCalls(port1, { openInotify: (path) => libc && openInotify(libc, path), shutDown() {} }, path);
  worker.postMessage(path, [port2]);
  const { data } = await within(new Promise<MessageEvent>((resolve) => worker.onmessage = resolve), "the answer");
  assert.deepEqual(data, [{ kind: "create", paths: ["new"] }, true, undefined]);
  await until("the end of the watch", () => watchesOf(Deno.pid, path).length === 0);
  worker.terminate();
  port1.close();
});

for (const args of [["sub", "-m"], ["hub", "--listen", "127.0.0.1:0"]]) {
  const ignore = options.ignore || !isDenoBefore(2, 9);
  Deno.test(`ollie ${args[0]} reads the kernel's queue itself on Deno before 2.9`, { ignore }, async () => {
    using directory = temporaryDirectory();
    const events = `${directory.path}/events`;
    Deno.mkdirSync(events);
    await using running = new Running([...OLLIE, ...args, directory.path]);
    await until("a watch", () => watchesOf(running.pid, events).length > 0);
    // Deno's own watch asks for more kinds of changes.
    assert.deepEqual(watchesOf(running.pid, events), ["3c8"]);
  });
}
