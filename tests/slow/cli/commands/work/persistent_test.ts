/** `ollie work --persistent`: a command that handles one job after another. */
import assert from "node:assert/strict";
import { type Bus, openBus } from "../../../../../mod.ts";
import {
  checkAnswers,
  checkCrash,
  checkReplies,
  drain,
  forEachJob,
} from "../../../../cli/commands/work/persistent/rules.ts";
import { publishRows } from "../../../../cli/commands/work_batches.ts";
import { isRunning, startWork } from "../../../../cli/commands/working.ts";
import { until } from "../../../../support/deadline.ts";
import { needsLinux } from "../../../../support/linux.ts";
import { end, OLLIE, Running } from "../../../../support/ollie.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";
import { testOnEachBus } from "./each_bus.ts";

testOnEachBus("a persistent command gives each kind of answer", checkAnswers);
testOnEachBus("a job that crashes its persistent command dies alone", checkCrash);
testOnEachBus("the results of a persistent command answer requests", checkReplies);

function test(
  name: string | Omit<Deno.TestDefinition, "fn">,
  run: (address: string, bus: Bus, home: string) => Promise<void>,
) {
  Deno.test({
    ...typeof name === "string" ? { name } : name,
    async fn() {
      using directory = temporaryDirectory();
      const address = `sqlite:${directory.path}/bus.db`;
      await using bus = await openBus(address);
      await run(address, bus, directory.path);
    },
  });
}

async function listStates(bus: Bus): Promise<string[]> {
  const jobs = await bus.jobs.jobs("g", ["waiting", "running", "retrying", "dead", "done", "cancelled"]);
  return jobs.map(({ state, failures }) => `${state} ${failures}`);
}

function untilStates(bus: Bus, ...states: string[]): Promise<unknown> {
  return until(`${states}`, async () => `${await listStates(bus)}` === `${states}`);
}

test("a command that exits before it reads costs no attempt, and starts again", async (address, bus, home) => {
  await publishRows(address, 2);
  const script = `[ -e ${home}/ready ] || { sleep 0.2; echo 'no module' >&2; exit 1; }\n${forEachJob("answer ack")}`;
  await using worker = new Running([
    ...OLLIE,
    "work",
    "-g",
    "g",
    "--persistent",
    "--retries",
    "0",
    address,
    "--",
    "sh",
    "-c",
    script,
  ]);
  for (let count = 0; count < 2;) {
    if (
      /before it read a job \(exit status 1\); starting it again$/.test(await worker.stderr.next() ?? assert.fail())
    ) count++;
  }
  Deno.writeTextFileSync(`${home}/ready`, "");
  await untilStates(bus, "done 0", "done 0");
});

test(
  "the timeout counts for neither the start of a command nor the wait of a job in its input",
  async (address, bus) => {
    await publishRows(address, 8);
    const script = `echo started; sleep 4\n${forEachJob("sleep 0.5; answer ack")}`;
    const { code, stdout } = await drain(address, "--batch 8 --timeout 3s --retries 0", script);
    assert.deepEqual([code, stdout, await listStates(bus)], [0, "started\n", Array(8).fill("done 0")]);
  },
);

test("a command that does not flush gets one hint", async (address) => {
  await publishRows(address, 2);
  const { stderr } = await drain(address, "--timeout 200ms --retries 0", "cat >/dev/null");
  assert.equal(stderr.match(/has not answered its first job yet; .* flush/g)?.length, 1, stderr);
  assert.equal(stderr.match(/it took more than 0.2 s; the job is dead/g)?.length, 2, stderr);
});

test("a job dies if its result is too long, or its command exits without an answer", async (address, bus) => {
  await publishRows(address, 3);
  const body =
    `case $payload in 0) answer ack "\\"result\\":\\"$(printf %070000d 0)\\"" ;; 1) exit ;; 2) cat /dev/zero ;; esac`;
  await using _worker = new Running([
    "sh",
    "-c",
    'exec "$@" >/dev/null',
    "sh",
    ...OLLIE,
    "work",
    "-g",
    "g",
    "--persistent",
    "--retries",
    "0",
    address,
    "--",
    "sh",
    "-c",
    forEachJob(body),
  ]);
  await until("three dead jobs", async () => (await bus.jobs.list())[0]?.jobs.dead === 3);
  const reasons = (await bus.jobs.jobs("g")).map(({ reason }) => reason);
  assert.match(`${reasons}`, /^its result is not JSON of at most 65536 .*,it has exited without an answer,.* 20 MiB$/);
});

test("a job that is larger than a pipe arrives whole", async (address, bus) => {
  for (const size of [3_000_000, 1, 200_000]) await bus.publish("row", "x".repeat(size));
  const program = `for await (const line of (await import("node:readline")).createInterface(process.stdin)) {
    const { id, payload } = JSON.parse(line);
    console.log(payload.length + "\\n" + JSON.stringify({ ack: id }));
  }`;
  const { stdout } = await drain(address, "--batch 3", `exec '${Deno.execPath()}' eval '${program}'`);
  assert.equal(stdout, "3000000\n1\n200000\n");
});

test("a stopping worker closes the input, and waits for the open jobs", async (address, bus) => {
  await publishRows(address, 3);
  const answerBoth = `printf '%s\\n' "$first" "$second" | { ${forEachJob("answer ack")}; }`;
  const script = `read -r first; read -r second; echo read; cat; ${answerBoth}; echo finished`;
  await using worker = await startWork(address, ["--persistent", "--batch", "2"], script);
  assert.equal(await worker.stdout.next(), "read");
  await end(worker);
  assert.deepEqual([await worker.stdout.rest(), await listStates(bus)], [["finished"], [
    "done 0",
    "done 0",
    "waiting 0",
  ]]);
});

test("the jobs that wait to run alone obey a pause and a cancellation", async (address, bus, home) => {
  await publishRows(address, 3);
  const script = `read -r _; if mkdir ${home}/once 2>&-; then read -r _; read -r _; fi; echo $$; exec cat >/dev/null`;
  await using worker = await startWork(address, ["--persistent", "--batch", "3", "--retries", "0"], script);
  const pid = Number(await worker.stdout.next());
  Deno.kill(pid, "SIGKILL");
  const next = Number(await worker.stdout.next());
  await untilStates(bus, "running 0", "waiting 0", "waiting 0");
  await bus.jobs.cancel("g", [(await bus.jobs.jobs("g"))[2].id]);
  await bus.jobs.pause("g");
  Deno.kill(next, "SIGKILL");
  await until("jobs without a worker", async () => (await bus.jobs.jobs("g")).every(({ worker }) => !worker));
  assert.deepEqual(await listStates(bus), ["dead 1", "waiting 0", "cancelled 0"]);
});

test(
  needsLinux("F_SETSIG", "a persistent command ends with its worker, also without the watchdog"),
  async (address) => {
    await publishRows(address, 1);
    await using worker = await startWork(address, ["--persistent"], "read -r _; echo $$; exec sleep 1000 2>&-");
    const pid = Number(await worker.stdout.next());
    const [watchdog] = Deno.readTextFileSync(`/proc/${worker.pid}/task/${worker.pid}/children`).split(" ");
    for (const target of [Number(watchdog), worker.pid]) Deno.kill(target, "SIGKILL");
    await until("the end of the command", () => !isRunning(pid));
  },
);

for (const kind of ["plain", "persistent"]) {
  for (const [kept, escape] of [["variable", "10<&- 11<&- setsid"], ["file", "env -i setsid"]]) {
    const name = `a ${kind} command waits for the end of a vanished worker's process that has only the label's ${kept}`;
    test(needsLinux("setsid", name), async (address, bus, home) => {
      await publishRows(address, 1);
      Deno.writeTextFileSync(`${home}/escape`, `read -r _; ${escape} sh -c 'echo $$; exec sleep 1000 2>&- >&-' & wait`);
      await using first = await startWork(address, ["--persistent"], `exec bash ${home}/escape`);
      const orphan = Number(await first.stdout.next());
      await using bystander = new Running(
        [...OLLIE, "work", "-g", "other", "-e", "none", "--persistent", address, "--", "sh", "-c", "echo $$; exec cat"],
      );
      const idle = Number(await bystander.stdout.next());
      const [watchdog] = Deno.readTextFileSync(`/proc/${first.pid}/task/${first.pid}/children`).split(" ");
      for (const target of [Number(watchdog), first.pid]) Deno.kill(target, "SIGKILL");
      await first.status;
      assert.ok(isRunning(orphan));
      const check = `grep -s ^State /proc/${orphan}/status | grep -v zombie || echo alone`;
      await using second = kind === "plain"
        ? await startWork(address, [], check)
        : await startWork(address, ["--persistent"], forEachJob(`${check}; answer ack`));
      assert.equal(await second.stdout.next(), "alone");
      await untilStates(bus, "done 1");
      assert.ok(isRunning(idle));
    });
  }
}

test("a changed handler file replaces its processes", async (address, bus, home) => {
  Deno.mkdirSync(`${home}/handlers`, { mode: 0o700 });
  const deploy = (version: number) => {
    const script = `#!/bin/sh\n# ollie: -g g --persistent\necho start ${version}\n${
      forEachJob(`echo ${version}; answer ack`)
    }\necho end ${version}`;
    Deno.writeTextFileSync(`${home}/next`, script, { mode: 0o700 });
    Deno.renameSync(`${home}/next`, `${home}/handlers/run`);
  };
  deploy(1);
  await using worker = new Running([...OLLIE, "work", "--handlers", `${home}/handlers`, address]);
  await bus.publish("row", 1);
  assert.deepEqual(await worker.stdout.take(2), ["start 1", "1"]);
  deploy(2);
  assert.deepEqual((await worker.stdout.take(2)).sort(), ["end 1", "start 2"]);
  await bus.publish("row", 2);
  assert.equal(await worker.stdout.next(), "2");
});

test("a worker whose command cannot start leaves its jobs to others", async (address, bus) => {
  await publishRows(address, 2);
  await using _broken = new Running([
    ...OLLIE,
    "work",
    "-g",
    "g",
    "--persistent",
    "--batch",
    "2",
    address,
    "--",
    "no-such-program",
  ]);
  await until(
    "held jobs",
    async () => (await bus.jobs.list()).length > 0 && (await bus.jobs.jobs("g")).every(({ worker }) => worker),
  );
  assert.equal((await drain(address, "--retries 0", forEachJob("answer ack"))).code, 0);
});

test("a stopping worker does not wait for a command that has never read", async (address, bus) => {
  await publishRows(address, 1);
  await using worker = await startWork(address, ["--persistent"], "exec sleep 1000");
  assert.match(await worker.stderr.next() ?? "", /has not answered its first job/);
  await end(worker);
  assert.deepEqual(await listStates(bus), ["waiting 0"]);
});

test("a requester does not get the standard error of a crash, which may quote other jobs", async (address, bus) => {
  await using _worker = await startWork(
    address,
    ["--persistent", "--reply", "--retries", "0"],
    "read -r _; echo secret >&2; exit 3",
  );
  await assert.rejects(bus.request("ask", 1), { message: 'the request "ask" failed: exit status 3' });
});
