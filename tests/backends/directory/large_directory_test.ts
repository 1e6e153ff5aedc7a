/** Many files: the advice to prune them or to take a SQLite bus, and a watch that they overflow. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { TEMPORARY_FILE_PREFIX } from "../../../lib/platform/files/writer.ts";
import { examine } from "../../cli/commands/examine.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { skipTime } from "../../support/turns.ts";
import { nameAt } from "./bus_files.ts";
import { FollowerScene, replace } from "./scripted_watch.ts";

/** Adds files to each listing of `events/`, and makes it seem to take two seconds. Real ones take long to create. */
function padListings(count: number): Disposable {
  const { readDir } = Deno;
  return replace("readDir", async function* (path) {
    yield* readDir(path);
    if (!`${path}`.endsWith("/events")) return;
    // Doctor does not look for a temporary file on the disk.
    const entry = { name: TEMPORARY_FILE_PREFIX, isFile: true, isDirectory: false, isSymlink: false };
    for (let i = 0; i < count; i++) yield entry;
    skipTime(2000);
  });
}

/** Returns the messages of a bus that lists a directory twice. */
async function listTwice(path: string): Promise<string[]> {
  const messages: string[] = [];
  await using bus = new DirectoryBus(path, { log: (message) => messages.push(message) });
  for (const topic of ["color", "number"]) {
    await bus.publish(topic, "");
    await bus.summary();
  }
  return messages;
}

Deno.test("a bus advises once to prune when its listings of a large directory are slow", async () => {
  using directory = temporaryDirectory();
  using _listings = padListings(100_000);
  const [message, ...others] = await listTwice(directory.path);
  assert.match(message, /^listing the 100001 files of \/.* took [\d.]+ s; .*ollie prune.*sqlite:FILE$/);
  assert.deepEqual(others, []);
});

Deno.test("a bus gives no advice when its listings of a small directory are slow", async () => {
  using directory = temporaryDirectory();
  using _listings = padListings(1000);
  assert.deepEqual(await listTwice(directory.path), []);
});

Deno.test("doctor advises to prune only a large directory", async () => {
  using directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/events`);
  assert.equal((await examine(directory.path)).size, undefined);
  using _listings = padListings(100_000);
  const { level, found, remedy } = (await examine(directory.path)).size;
  assert.equal(level, "note");
  assert.match(`${found}: ${remedy}`, /all 100000 files after each new event: .*ollie prune.*sqlite:FILE$/);
});

Deno.test("an event does not overtake one whose watch event was lost while the process was suspended", async () => {
  await using scene = new FollowerScene();
  await scene.start();
  const names = [nameAt(1), nameAt(2)];
  scene.write(...names);
  skipTime(2000);
  scene.watch.appeared(names[1]);
  await scene.expect(...names);
});
