/** `ollie topics` and `ollie stat`. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { countByReplay, EventCounts } from "../../../../lib/cli/output/event_counts.ts";
import { ollie } from "../../../support/ollie.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { callOllie } from "../../../support/shared_process.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";

const FIRST = "2026-01-01T00:00:00.000000000Z";

/** Publishes three events, one of which is too long to be read. Returns the time of the last one. */
async function publishThree(path: string): Promise<string> {
  await using bus = new DirectoryBus(path);
  await bus.publish("color", "red");
  const { time } = await bus.publish("color", "green");
  using huge = Deno.createSync(`${path}/events/2026-01-01T00:00:00,000000000+00:00_a.huge`);
  huge.truncateSync(20 * 1024 * 1024);
  return time;
}

Deno.test("topics lists each topic with its events, the time of the last one, and the bytes", async () => {
  using directory = temporaryDirectory();
  const last = await publishThree(directory.path);
  const { code, stdout, stderr } = await callOllie(["topics", directory.path]);
  assert.deepEqual([code, stderr], [0, ""]);
  assert.equal(stdout, `a.huge\t1\t${FIRST}\t20971520\ncolor\t2\t${last}\t8\n`);
  assert.equal((await callOllie(["topics", "-e", "color", directory.path])).stdout, `color\t2\t${last}\t8\n`);
  assert.deepEqual((await callOllie(["topics", "-e", "none", directory.path])).stdout, "");
});

Deno.test("topics --json prints an object for each topic", async () => {
  using directory = temporaryDirectory();
  const last = await publishThree(directory.path);
  const { stdout } = await ollie(["topics", "--json", directory.path]);
  assert.deepEqual(stdout.trimEnd().split("\n").map((line) => JSON.parse(line)), [
    { topic: "a.huge", events: 1, last: FIRST, bytes: 20971520 },
    { topic: "color", events: 2, last, bytes: 8 },
  ]);
});

Deno.test("topics --watch is refused without a terminal", async () => {
  using directory = temporaryDirectory();
  const { code, stderr } = await ollie(["topics", "-w", directory.path]);
  assert.equal(code, 2);
  assert.match(stderr, /^ollie topics: --watch needs a terminal/);
});

Deno.test("stat describes a directory and does not change it", async () => {
  using directory = temporaryDirectory();
  const last = await publishThree(directory.path);
  const describe = async () => JSON.parse((await callOllie(["stat", "--json", directory.path])).stdout);
  const description = {
    bus: directory.path,
    kind: "directory",
    events: 3,
    topics: 2,
    bytes: 20971528,
    first: FIRST,
    last,
    cursors: [],
  };
  assert.deepEqual(await describe(), description);
  assert(!exists(`${directory.path}/id`));
  await using bus = new DirectoryBus(directory.path);
  const identity = await bus.identity();
  await pruneDirectory(directory.path, { keep: 1 });
  assert.equal((await describe()).identity, identity);
  const { pruned } = await describe();
  assert(FIRST < pruned && pruned <= last, pruned);
});

Deno.test("stat prints a line for each field", async () => {
  using directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/events`);
  const { code, stdout } = await ollie(["stat", directory.path]);
  assert.equal(code, 0);
  assert.equal(stdout, `bus       ${directory.path}\nkind      directory\nevents    0\ntopics    0\nbytes     0\n`);
});

Deno.test("stat lists the cursors of subscribers, but not removed ones", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await publishThree(`${path}/bus`);
  for (const name of ["a", "b"]) {
    await ollie(["sub", "--all", "-e", "none", "--cursor", `${path}/${name}`, `${path}/bus`]);
  }
  Deno.removeSync(`${path}/b`);
  const { cursors } = JSON.parse((await ollie(["stat", "--json", `${path}/bus`])).stdout);
  assert.deepEqual(cursors.map(({ path }: { path: string }) => path), [`${path}/a`]);
  const changed = Deno.statSync(`${path}/a`).mtime?.getTime() ?? NaN;
  assert.equal(Date.parse(cursors[0].changed), changed);
});

Deno.test("topics and stat refuse a missing directory", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/missing`;
  for (const name of ["topics", "stat"]) {
    const { code, stdout, stderr } = await callOllie([name, path]);
    assert.deepEqual([code, stdout], [1, ""]);
    assert.equal(
      stderr,
      `ollie ${name}: cannot read the events in ${path}: there is no bus; check the path, or publish an event to create one\n`,
    );
  }
});

Deno.test("topics counts the events of a subscription as it counts those of an index", async () => {
  using directory = temporaryDirectory();
  await publishThree(directory.path);
  await using bus = new DirectoryBus(directory.path);
  const missing: string[] = [];
  const sent = await countByReplay(bus, [">"], ({ message }) => missing.push(message));
  const listed = new EventCounts(await bus.summary());
  assert.deepEqual([sent.topics, sent.total, missing], [listed.topics, listed.total, []]);
});
