/** The calls to the file system for each event. Unlike times, these counts vary little between machines. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { take } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { skipTime, steppedClock } from "../../support/turns.ts";
import { listNames } from "./bus_files.ts";

const EVENTS = 300;

const FUNCTIONS = ["lstatSync", "statSync", "openSync", "linkSync", "renameSync", "removeSync", "remove"] as const;

/** Runs a task, and returns the paths in a bus with which it has called the file system. */
async function traceCalls(busPath: string, task: () => Promise<unknown>): Promise<string[]> {
  using stack = new DisposableStack();
  const paths: string[] = [];
  for (const name of FUNCTIONS) {
    const traced = new Proxy(Deno[name], {
      apply(target, self, args) {
        paths.push(`${args[0]}`);
        return Reflect.apply(target, self, args);
      },
    });
    stack.use(replaceMethod(Deno, name, traced));
  }
  await task();
  // How often the databases are checked depends on the time.
  return paths.filter((path) => path.startsWith(busPath) && !path.includes(".db"));
}

function publishAll(bus: DirectoryBus): Promise<unknown> {
  return Promise.all(Array.from({ length: EVENTS }, (_, i) => bus.publish(`n.${i}`, "x", { headers: { a: "b" } })));
}

Deno.test("a process neither checks nor reads the files of its own live events", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("first", "", { headers: { a: "b" } });
  await using events = bus.subscribe("n.*");
  await events.ready;
  // An event stays in memory only for a moment, which a slow machine could exceed.
  using _clock = steppedClock(0);
  const paths = await traceCalls(directory.path, () => Promise.all([take(events, EVENTS), publishAll(bus)]));
  // It checks that the name is free.
  const checks = paths.filter((path) => path.includes("/events/")).length / EVENTS;
  assert(checks < 1.5, `${checks} calls for an event in events/`);
  assert(paths.length > EVENTS && paths.length < 10 * EVENTS, `${paths.length} calls`);
});

Deno.test("a second read of the latest events takes their payloads from the index", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await publishAll(bus);
  // An open subscription keeps the index open.
  await using events = bus.subscribe("other");
  await events.ready;
  const readLatest = () => take(bus.subscribe("n.*", { from: "latest", until: "now" }), EVENTS);
  await readLatest();
  // The process also keeps the events that it has just read in memory.
  skipTime(2000);
  const paths = await traceCalls(directory.path, readLatest);
  const checks = paths.filter((path) => path.includes("/events/")).length / EVENTS;
  assert(checks >= 1 && checks < 1.5, `${checks} calls for an event in events/`);
});

Deno.test("prune checks the directories of a private bus once for many files", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await publishAll(bus);
  await bus.prune({ keep: EVENTS });
  const paths = await traceCalls(directory.path, () => bus.prune({ keep: 0 }));
  assert(paths.length < 9 * EVENTS, `${paths.length} calls`);
  const left = ["tmp", "headers"].flatMap((name) => [...Deno.readDirSync(`${directory.path}/${name}`)]);
  assert.deepEqual([listNames(directory.path), left], [[], []]);
});

Deno.test("a subscriber has one watch", async () => {
  using directory = temporaryDirectory();
  const { watchFs } = Deno;
  let watches = 0;
  using _watchFs = replaceMethod(Deno, "watchFs", (...args) => {
    watches++;
    return watchFs(...args);
  });
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("n", "");
  await using events = bus.subscribe("n");
  await events.ready;
  assert.equal(watches, 1);
});
