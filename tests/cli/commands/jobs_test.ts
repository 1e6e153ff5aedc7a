/** `ollie jobs`: the groups of a bus, their jobs, and the actions of an operator. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/directory/mod.ts";
import { make } from "../../backends/directory/bus_files.ts";
import { ollie } from "../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";
import { jobs, threeJobs } from "./three_jobs.ts";
import { startWork } from "./working.ts";

Deno.test("ollie jobs lists the groups with the number of their jobs", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await threeJobs(bus);
  const [{ oldest }] = await bus.groups.list();
  assert.equal(await jobs(path), `g\t1\t1\t1\t0\t1\t0\t${oldest}\n`);
  assert.deepEqual(JSON.parse(await jobs("--json", path)), (await bus.groups.list())[0]);
});

Deno.test("ollie jobs -g lists the jobs of a group, with the first and last lines of their reasons", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const [dead, running, waiting] = await threeJobs(bus);
  const times = (await bus.groups.jobs("g")).map(({ since }) => since);
  assert.deepEqual((await jobs("-g", "g", path)).split("\n"), [
    `dead\t1\t${times[0]}\t\t${dead}\texit status 3: no disk`,
    `running\t0\t${times[1]}\tme too\t${running}\t`,
    `waiting\t0\t\t\t${waiting}\t`,
    "",
  ]);
  const lines = (await jobs("--json", "-g", "g", path)).trim().split("\n");
  assert.deepEqual(lines.map((line) => JSON.parse(line)), await bus.groups.jobs("g"));
});

Deno.test("ollie jobs show prints a job with its whole reason", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const [id] = await threeJobs(bus);
  const [{ time, since }] = await bus.groups.jobs("g");
  const lines = [
    `id        ${id}`,
    `time      ${time}`,
    "topic     a",
    "state     dead",
    "failures  1",
    `since     ${since}`,
    "reason    exit status 3",
    "          long story",
    "          no disk",
    "",
  ];
  for (const ids of [[], [id]]) assert.deepEqual((await jobs("show", "-g", "g", path, ...ids)).split("\n"), lines);
});

Deno.test("ollie jobs retries, drops and deletes jobs", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const [dead, running, waiting] = await threeJobs(bus);
  assert.equal(await jobs("retry", "-g", "g", path), "trying again: 1\n");
  assert.equal(await jobs("drop", "-g", "g", path, waiting), "dropped: 1\n");
  const refused = await ollie(["jobs", "drop", "-g", "g", path, dead, running]);
  assert.deepEqual([refused.code, refused.stdout], [1, "dropped: 1\n"]);
  assert.equal(
    refused.stderr,
    "ollie jobs: cannot drop 1 of the jobs: they do not exist, or a worker has them, or none has tried them yet; " +
      "ollie jobs -g g lists all\n",
  );
  assert.match(
    (await ollie(["jobs", "delete", "-g", "g", path])).stderr,
    /^ollie jobs: cannot delete the work group g: /,
  );
  await bus.close();
  assert.equal(await jobs("delete", "-g", "g", path), "deleted the group g\n");
  assert.equal(await jobs(path), "");
});

Deno.test("ollie jobs reports that no job is dead", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await threeJobs(bus);
  await bus.groups.drop("g");
  for (const [action, printed] of [["show", ""], ["retry", "trying again: 0\n"], ["drop", "dropped: 0\n"]]) {
    const { code, stdout, stderr } = await ollie(["jobs", action, "-g", "g", path]);
    assert.deepEqual([code, stdout], [0, printed]);
    assert.equal(stderr, "ollie jobs: no job of g is dead; name others by their ids, which ollie jobs -g g lists\n");
  }
});

Deno.test("ollie jobs refuses a wrong command line and creates nothing", async () => {
  using directory = temporaryDirectory();
  const missing = `${directory.path}/missing`;
  const mistakes: [args: string[], code: number, message: string][] = [
    [[missing, "id"], 2, 'unexpected argument "id": write an action, such as show, before the bus'],
    [["retry", missing], 2, "name the work group: retry -g GROUP"],
    [["delete", "-g", "g", missing, "id"], 2, "delete removes a whole group"],
    [["-w", missing], 2, "--watch draws a table on a terminal"],
    [[missing], 1, `cannot read the events in ${missing}: there is no bus`],
  ];
  for (const [args, code, message] of mistakes) {
    const ended = await ollie(["jobs", ...args]);
    assert.equal(ended.code, code);
    assert(ended.stderr.startsWith(`ollie jobs: ${message}`), ended.stderr);
  }
  assert(!exists(missing));
});

Deno.test("a line break in the name of an event's file adds no line to tables and to the log", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const end = "05-03T03:09:37,123456789+00:00_a\ndead\tforged";
  make(path, [`2026-${end}`]);
  make(`${path}/later`, [`2100-${end}`]);
  await using running = await startWork(path, ["--retries", "0"], "exit 1");
  assert.match(await running.stderr.next() ?? "", /_a\\x0adead\\x09forged failed: exit status 1; the job is dead$/);
  const { stdout } = await ollie(["later", path]);
  for (const table of [await jobs("-g", "g", path), stdout]) {
    assert.deepEqual(table.match(/\n|_a\\x0adead\\x09forged/g), ["_a\\x0adead\\x09forged", "\n"], table);
  }
});
