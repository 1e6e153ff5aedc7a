/** `ollie jobs`: the groups of a bus, their jobs, and the actions of an operator. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { MAX_OUTPUT_LENGTH } from "../../../../lib/core/work/job.ts";
import { make } from "../../../backends/directory/bus_files.ts";
import { OLLIE, Running } from "../../../support/ollie.ts";
import { callOllie } from "../../../support/shared_process.ts";
import { takeJob } from "../../../support/reading.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import { jobs, threeJobs } from "../../../cli/commands/three_jobs.ts";
import { startWork } from "../../../cli/commands/working.ts";

/** Removes the durations of attempts. */
function withoutTimes(text: string): string {
  return text.replaceAll(/ after [\d.]+ m?s/g, "");
}

Deno.test("ollie jobs lists the groups with the number of their jobs", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await threeJobs(bus);
  const [{ oldest }] = await bus.groups.list();
  assert.equal(await jobs(path), `g\t1\t1\t1\t0\t1\t0\t0\t${oldest}\t\t">"\n`);
  assert.deepEqual(JSON.parse(await jobs("--json", path)), (await bus.groups.list())[0]);
});

Deno.test("ollie jobs -g lists the jobs of a group, with the first and last lines of their reasons", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const [dead, running, waiting] = await threeJobs(bus);
  const listed = await bus.groups.jobs("g");
  const [times, topics] = [listed.map(({ since }) => since), listed.map(({ topic }) => topic)];
  assert.deepEqual((await jobs("-g", "g", path)).split("\n"), [
    `dead\t1\t${times[0]}\t\t${dead}\texit status 3: no disk\t${topics[0]}`,
    `running\t0\t${times[1]}\tme too\t${running}\t\t${topics[1]}`,
    `waiting\t0\t\t\t${waiting}\t\t${topics[2]}`,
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
  const { time, since, attempts: [{ started, ended }] } = await bus.groups.job("g", id) ?? assert.fail("no job");
  const lines = [
    `id        ${id}`,
    "group     g",
    `time      ${time}`,
    "topic     a",
    "state     dead",
    "failures  1",
    `since     ${since}`,
    "reason    exit status 3",
    "          long story",
    "          no disk",
    "payload   payload a",
    "",
    "attempt   1",
    "status    failed: exit status 3",
    "worker    me",
    "          \ttoo",
    `started   ${started}`,
    `ended     ${ended}`,
    "",
  ];
  for (const named of [["--state", "dead"], [id]]) {
    assert.deepEqual(withoutTimes(await jobs("show", "-g", "g", path, ...named)).split("\n"), lines);
  }
});

Deno.test("ollie jobs finds a done job with its output, without the names of its group and bus", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await bus.work("other", "b").ready;
  const worker = bus.work("g", "a");
  const { id } = await bus.publish("a", '{"n":12345678901234567890,"text":"\u009b"}');
  const job = await takeJob(worker);
  job.log("one\n\x1b[2Jtwo\n");
  await job.ack();
  assert.equal((await jobs("list", "-g", "g", path)).split("\t")[4], id);
  const { stdout } = await callOllie(["jobs", "show", id], { env: { OLLIE_BUS: path } });
  assert.match(stdout, /^state {5}done$[^]*^payload .*"\\x9b"}$[^]*^output {4}one\n {10}\\x1b\[2Jtwo\n$/m);
  const line = await jobs("show", "--json", "-g", "g", path);
  assert(line.includes(',"payload":{"n":12345678901234567890,"text":"\\u009b"}'), line);
  assert.deepEqual(JSON.parse(line).attempts, (await bus.groups.job("g", id))?.attempts);
  const { code, stderr } = await callOllie(["jobs", "list", path]);
  assert.equal(code, 2);
  assert(stderr.startsWith(`ollie jobs: name the work group, g or other: ollie jobs list -g g ${path} (`), stderr);
});

Deno.test("ollie jobs logs -f follows a job through its attempts, and reports output that was cut", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const worker = bus.work("g", ">");
  const { id } = await bus.publish("a", "");
  await worker.ready;
  await using logs = new Running([...OLLIE, "jobs", "logs", "-f", directory.path]);
  assert.equal(await logs.stderr.next(), `ollie jobs: ${id} is waiting, and has had no attempt`);
  const first = await takeJob(worker);
  first.log("one\n");
  assert.equal(await logs.stdout.next(), "one");
  first.log("two");
  await first.retry({ delayMs: 0, reason: "exit status 1" });
  const second = await takeJob(worker);
  second.log("x".repeat(MAX_OUTPUT_LENGTH + 7));
  await second.ack();
  assert.equal((await logs.status).code, 0);
  assert.deepEqual(await logs.stdout.rest(), ["two", "x".repeat(MAX_OUTPUT_LENGTH)]);
  assert.deepEqual((await logs.stderr.rest()).map(withoutTimes), [
    `ollie jobs: attempt 1 of ${id}`,
    "ollie jobs: attempt 1 failed: exit status 1",
    `ollie jobs: attempt 2 of ${id}`,
    "ollie jobs: 7 characters of output are cut here",
    "ollie jobs: attempt 2 done",
  ]);
});

Deno.test("ollie jobs cancel cancels the jobs in some states, and leaves a dead one alone", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const [dead, running, waiting] = await threeJobs(bus);
  assert.equal(await jobs("cancel", "-s", "waiting", "-s", "retrying", path), "cancelled: 1\n");
  assert.equal((await jobs("list", "--state", "cancelled", path)).split("\t")[4], waiting);
  const { code, stdout, stderr } = await callOllie(["jobs", "cancel", path, dead, running]);
  assert.deepEqual([code, stdout], [1, "cancelled: 1\n"]);
  assert.match(stderr, /^ollie jobs: cannot cancel 1 of the jobs: they do not exist, or they have ended; /);
});

Deno.test("the table of groups shows the limits, and a pause until ollie jobs resume", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await bus.work("g", ">", { rate: { jobs: 10, periodMs: 90_000 }, limit: 4 }).ready;
  assert.equal(await jobs("pause", path), "paused the group g\n");
  assert.match(await jobs(path), /\tpaused, 10\/90s, 4 at once\t">"\n$/);
  assert.equal(await jobs("resume", path), "resumed the group g\n");
  assert.equal((await bus.groups.list())[0].paused, false);
});

Deno.test("ollie jobs retries, drops and deletes jobs", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const [dead, running, waiting] = await threeJobs(bus);
  assert.equal(await jobs("retry", "-g", "g", path), "trying again: 1\n");
  assert.equal(await jobs("drop", "-g", "g", path, waiting), "dropped: 1\n");
  const refused = await callOllie(["jobs", "drop", "-g", "g", path, dead, running]);
  assert.deepEqual([refused.code, refused.stdout], [1, "dropped: 1\n"]);
  assert.equal(
    refused.stderr,
    "ollie jobs: cannot drop 1 of the jobs: they do not exist, or a worker has them, or no worker has tried them yet; " +
      `see ollie jobs list -g g ${path}\n`,
  );
  assert.match(
    (await callOllie(["jobs", "delete", "-g", "g", path])).stderr,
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
  const list = `ollie jobs list -g g ${path}`;
  for (const [action, printed] of [["retry", "trying again: 0\n"], ["drop", "dropped: 0\n"]]) {
    const { code, stdout, stderr } = await callOllie(["jobs", action, "-g", "g", path]);
    assert.deepEqual([code, stdout], [0, printed]);
    assert.equal(stderr, `ollie jobs: no job of g is dead; name others by their ids, which ${list} prints\n`);
  }
  const { code, stdout, stderr } = await callOllie(["jobs", "show", "--state", "dead", path]);
  assert.deepEqual([code, stdout, stderr], [0, "", `ollie jobs: no job of g is dead; see ${list}\n`]);
});

Deno.test("ollie jobs refuses a wrong command line and creates nothing", async () => {
  using directory = temporaryDirectory();
  const missing = `${directory.path}/missing`;
  const mistakes: [args: string[], code: number, message: string][] = [
    [[missing, "id"], 2, 'unexpected argument "id": write an action, such as show, before the bus'],
    [["delete", missing], 2, "name the work group: delete -g GROUP"],
    [["delete", "-g", "g", missing, "id"], 2, 'unexpected argument "id": delete is for a whole group'],
    [["cancel", missing], 2, "name the jobs to cancel: add --state waiting, or their ids, which ollie jobs list"],
    [["show", "id"], 2, "the current directory is not a bus: name one"],
    [["-w", missing], 2, "--watch draws a table on a terminal"],
    [[missing], 1, `cannot read the events in ${missing}: there is no bus`],
  ];
  for (const [args, code, message] of mistakes) {
    const ended = await callOllie(["jobs", ...args]);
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
  await using running = await startWork(path, ["--retries", "0"], "exit 1");
  assert.match(await running.stderr.next() ?? "", /_a\\x0adead\\x09forged failed: exit status 1; the job is dead$/);
  const table = await jobs("-g", "g", path);
  assert.deepEqual(table.match(/\n|_a\\x0adead\\x09forged/g), ["_a\\x0adead\\x09forged", "\n"], table);
});
