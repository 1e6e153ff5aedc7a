/** The tables of `ollie jobs`, and a job in full. */
import assert from "node:assert/strict";
import {
  describeJob,
  formatGroupTable,
  formatJobJson,
  formatJobTable,
} from "../../../../lib/cli/commands/jobs/format.ts";
import type { Attempt, GroupStatus, JobDetails, ListedJob } from "../../../../lib/core/work/work.ts";

const [CREATED, SINCE, DUE] = ["09:00", "11:55", "12:10"].map((time) => `2030-01-01T${time}:00.000000000Z`);
const NOW = Date.parse("2030-01-01T12:00:00Z");

const WAITING = { id: "a", time: CREATED, topic: "mail", state: "waiting", failures: 0 } as const;
const RUNNING = { ...WAITING, id: "b", state: "running", worker: "w\t1\n2", since: SINCE } as const;
const RETRYING = { ...WAITING, id: "c", state: "retrying", failures: 2, since: SINCE, due: DUE } as const;

const GROUP: GroupStatus = {
  name: "send",
  filters: ["mail.*"],
  order: "none",
  paused: true,
  workers: 1,
  jobs: { waiting: 2, running: 3, retrying: 4, dead: 5 },
  done: 6,
  expired: 7,
  oldest: SINCE,
};

/** Returns the cells of a terminal's table that are not empty, with a bar between them. */
function splitTable(table: string): string[] {
  return table.trimEnd().split("\n").map((line) => line.trim().replaceAll(/ {2,}/g, "|"));
}

function describe(job: Partial<JobDetails>, payload?: Uint8Array | string): string {
  const bytes = typeof payload === "string" ? new TextEncoder().encode(payload) : payload;
  return describeJob({ group: "send", job: { ...WAITING, attempts: [], ...job }, payload: bytes });
}

Deno.test("a pipe gets when a retry is due, and since when another job is in its state", () => {
  assert.deepEqual(formatJobTable([WAITING, RUNNING, RETRYING], NOW, false).split("\n"), [
    "waiting\t0\t\t\ta\t\tmail",
    `running\t0\t${SINCE}\tw 1 2\tb\t\tmail`,
    `retrying\t2\t${DUE}\t\tc\t\tmail`,
    "",
  ]);
});

Deno.test("a terminal gets the time until a retry, and the age of another state", () => {
  assert.deepEqual(splitTable(formatJobTable([WAITING, RUNNING, RETRYING], NOW, true)), [
    "STATE|FAILURES|WHEN|WORKER|ID|TOPIC|PAYLOAD|REASON",
    "waiting|0|a|mail",
    "running|0|5m|w 1 2|b|mail",
    "retrying|2|in 10m|c|mail",
  ]);
});

Deno.test("a table has the first and the last line of a reason, which only a terminal cuts", () => {
  const jobs = [{ ...WAITING, reason: `exit status 1\ntrace\nno\tdisk${"!".repeat(300)}` }];
  const summary = `exit status 1: no disk${"!".repeat(300)}`;
  assert.equal(formatJobTable(jobs, NOW, false), `waiting\t0\t\t\ta\t${summary}\tmail\n`);
  assert.equal(splitTable(formatJobTable(jobs, NOW, true))[1], `waiting|0|a|mail|${summary.slice(0, 199)}…`);
});

Deno.test("a terminal gets the start of a payload on one line, without half a character", () => {
  const previews = [" a\n b ", "x".repeat(40), "x".repeat(41), `${"x".repeat(38)}😀yy`];
  const rows = splitTable(formatJobTable(previews.map((preview) => ({ ...WAITING, preview })), NOW, true)).slice(1);
  const cells = ["a b", "x".repeat(40), `${"x".repeat(39)}…`, `${"x".repeat(38)}…`];
  assert.deepEqual(rows, cells.map((cell) => `waiting|0|a|mail|${cell}`));
});

Deno.test("only a terminal gets a column of priorities, and only if a job has one", () => {
  const jobs: ListedJob[] = [WAITING, { ...WAITING, priority: -5 }];
  assert.deepEqual(splitTable(formatJobTable(jobs, NOW, true)).map((row) => row.split("|")[0]), [
    "PRIORITY",
    "0",
    "-5",
  ]);
  assert.equal(formatJobTable(jobs, NOW, false), formatJobTable([WAITING, WAITING], NOW, false));
});

Deno.test("each count of a group stands under its heading", () => {
  assert.equal(formatGroupTable([GROUP], NOW, false), `send\t1\t2\t3\t4\t5\t6\t7\t${SINCE}\tpaused\t"mail.*"\n`);
  assert.deepEqual(splitTable(formatGroupTable([GROUP], NOW, true)), [
    "GROUP|WORKERS|WAITING|RUNNING|RETRYING|DEAD|DONE|EXPIRED|OLDEST|LIMITS|FILTERS",
    'send|1|2|3|4|5|6|7|5m|paused|"mail.*"',
  ]);
});

Deno.test("only a terminal cuts the filters of a group", () => {
  const groups = [{ ...GROUP, filters: ["x".repeat(200)] }];
  assert.match(formatGroupTable(groups, NOW, false), /\t"x{200}"\n$/);
  assert.match(formatGroupTable(groups, NOW, true), / "x{118}…\n$/);
});

Deno.test("a job in full has its facts and its attempts, whose output forges no field", () => {
  const attempt: Attempt = {
    number: 2,
    worker: "w",
    started: CREATED,
    ended: CREATED,
    status: "failed",
    output: "one\nstate     done\n",
    skipped: 9,
  };
  assert.equal(
    describe({ ...RETRYING, priority: 3, reason: "busy", attempts: [attempt] }, "hello"),
    `id        c
group     send
time      ${CREATED}
topic     mail
state     retrying
priority  3
failures  2
since     ${SINCE}
due       ${DUE}
reason    busy
payload   hello

attempt   2
status    failed after 0 ms
worker    w
started   ${CREATED}
ended     ${CREATED}
output    (9 characters are cut here)
          one
          state     done
`,
  );
});

Deno.test("a job in full names what it leaves out", () => {
  assert.match(describe({}), /^payload +\(the bus has removed the event\)\n$/m);
  assert.match(describe({}, new Uint8Array([0xff, 0])), /^payload +\(2 bytes, which --json prints\)$/m);
  assert.match(describe({}, "é".repeat(4000)), / é{4000}\n$/);
  assert.match(describe({}, "é".repeat(4001)), / é{4000}\n +\(cut here; --json prints all 8002 bytes\)\n$/);
  assert.match(describe({ state: "done" }), /^attempts +\(not kept/m);
});

Deno.test("a job in full passes no control character to the terminal", () => {
  assert(!describe({ reason: "\x1b[2J" }, "").includes("\x1b"));
});

Deno.test("a job as JSON has its group, and its payload unless that is removed", () => {
  const job = { ...RETRYING, attempts: [] };
  const parse = (payload?: Uint8Array) =>
    JSON.parse(new TextDecoder().decode(formatJobJson({ group: "send", job, payload })));
  assert.deepEqual(parse(), { group: "send", ...job });
  assert.deepEqual(parse(new TextEncoder().encode("hi")), { group: "send", ...job, payload: "hi" });
});

Deno.test("the content type of a job decides how its payload is read", () => {
  const headers = { "content-type": "text/plain; charset=iso-8859-1" };
  assert.match(describe({ headers }, new Uint8Array([0xe9])), /^payload +é$/m);
  const job = { ...WAITING, headers, attempts: [] };
  const json = formatJobJson({ group: "send", job, payload: new TextEncoder().encode("1") });
  assert.equal(JSON.parse(new TextDecoder().decode(json)).payload, "1");
});
