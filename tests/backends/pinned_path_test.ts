/** A bus and a cursor stay where their paths first led, when a link or the working directory changes. */
import assert from "node:assert/strict";
import { DirectoryBus, openRawBus } from "../../lib/backends/mod.ts";
import { trustPath } from "../../mod.ts";
import { CursorFile } from "../../lib/core/bus/position/cursor_file.ts";
import { awaitReady, storedTexts, takeJob, takeTexts } from "../support/reading.ts";
import { temporaryDirectory } from "../support/temporary.ts";

/** The directories `old` and `new`, and a link `current` to the first. Disposal restores the working directory. */
function createReleases() {
  const resources = new DisposableStack();
  const { path } = resources.use(temporaryDirectory());
  resources.adopt(Deno.cwd(), Deno.chdir);
  for (const name of ["old", "new"]) Deno.mkdirSync(`${path}/${name}`);
  const link = (target: string) => {
    Deno.symlinkSync(target, `${path}/next`);
    Deno.renameSync(`${path}/next`, `${path}/current`);
  };
  link("old");
  return Object.assign(resources, { path, link });
}

/** Returns a path that leads to `old`, and a function after which it leads to `new`. */
type Change = (releases: ReturnType<typeof createReleases>) => [string, () => void];

const CHANGES: Record<string, Change> = {
  "its link is changed": ({ path, link }) => [`${path}/current`, () => link("new")],
  "the working directory is changed": ({ path }) => {
    Deno.chdir(`${path}/old`);
    return [".", () => Deno.chdir(`${path}/new`)];
  },
};

for (const [change, prepare] of Object.entries(CHANGES)) {
  for (const scheme of ["dir:", "sqlite:"]) {
    Deno.test(`a bus at ${scheme} keeps its files when ${change}`, async () => {
      using releases = createReleases();
      await using old = await openRawBus(`${scheme}${releases.path}/old/bus`);
      await old.publish("n", "1");
      const [parent, leadElsewhere] = prepare(releases);
      await using bus = await openRawBus(`${scheme}${parent}/bus`);
      leadElsewhere();
      await bus.publish("n", "2", { headers: { a: "b" }, key: "k" });
      await using jobs = bus.work("g");
      assert.equal((await takeJob(jobs)).text(), "1");
      assert.equal(await bus.identity(), await old.identity());
      assert.deepEqual([await storedTexts(bus), await storedTexts(old)], [["1", "2"], ["1", "2"]]);
      assert.deepEqual([...Deno.readDirSync(`${releases.path}/new`)], []);
    });
  }

  Deno.test(`a cursor keeps its file when ${change}`, async () => {
    using releases = createReleases();
    const [parent, leadElsewhere] = prepare(releases);
    using cursor = await CursorFile.open(`${parent}/cursor`);
    leadElsewhere();
    cursor.record({ position: "0.0", number: 0 });
    assert.deepEqual([...Deno.readDirSync(`${releases.path}/new`)], []);
  });
}

Deno.test("a subscriber that has waited for a link stays with the first bus behind it", async () => {
  using releases = createReleases();
  const { path } = releases;
  Deno.removeSync(`${path}/current`);
  await using old = new DirectoryBus(`${path}/old`);
  await using other = new DirectoryBus(`${path}/new`);
  await using bus = new DirectoryBus(`${path}/current`);
  await using events = await awaitReady(bus.subscribe("n", { from: "start" }));
  await Promise.all([old.publish("n", "1"), other.publish("n", "other")]);
  releases.link("old");
  assert.deepEqual(await takeTexts(events, 1), ["1"]);
  releases.link("new");
  await old.publish("n", "2");
  assert.deepEqual([await storedTexts(bus), await storedTexts(old)], [["1", "2"], ["1", "2"]]);
  assert.deepEqual(await takeTexts(events, 1), ["2"]);
});

Deno.test("an error names a bus by the path that the user has written", async () => {
  using releases = createReleases();
  Deno.chdir(releases.path);
  Deno.writeTextFileSync("old/events", "");
  await using bus = new DirectoryBus("./current");
  await assert.rejects(bus.publish("n", "1"), /: cannot publish to \.\/current: /);
  await assert.rejects(storedTexts(bus), /: cannot subscribe to \.\/current: /);
});

for (const scheme of ["dir:", "sqlite:"]) {
  Deno.test(`a bus at ${scheme} refuses a link that another user may have planted, until it is trusted`, async () => {
    using releases = createReleases();
    await using old = await openRawBus(`${scheme}${releases.path}/old/bus`);
    await old.publish("n", "1");
    Deno.chmodSync(releases.path, 0o777);
    await using bus = await openRawBus(`${scheme}${releases.path}/current/bus`);
    await assert.rejects(bus.publish("n", "2"), /a symbolic link that another user may have created/);
    trustPath(releases.path);
    await bus.publish("n", "2");
  });
}
