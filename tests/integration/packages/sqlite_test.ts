/** `sqlite:` of the npm package in Node and Bun: the conformance suite, kills, and one database for all runtimes. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { openRawBus, type RawBus } from "../../../lib/backends/mod.ts";
import { until } from "../../support/deadline.ts";
import { OLLIE, ollie, Running, succeed } from "../../support/ollie.ts";
import { SyncGate } from "../../support/sync_gate.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { RUNTIMES } from "../runtimes.ts";
import { installLibrary } from "./npm_project.ts";

const directory = temporaryDirectory();
addEventListener("unload", () => directory[Symbol.dispose]());
const project = directory.path;
await installLibrary(project, { packages: ["fast-check@5.0.1", "better-sqlite3@13.3.0"] });
Deno.copyFileSync(new URL("sqlite_process.js", import.meta.url), `${project}/process.js`);
Deno.copyFileSync(new URL("conformance_suite.js", import.meta.url), `${project}/conformance.test.js`);

/** The command that starts sqlite_process.js, by runtime. Deno runs it with the source of Ollie. */
const COMMANDS: Record<string, string[]> = {
  ...Object.fromEntries(Object.entries(RUNTIMES).map(([name, path]) => [name, [path, `${project}/process.js`]])),
  Deno: [Deno.execPath(), "run", "-qA", fileURLToPath(new URL("sqlite_process.js", import.meta.url))],
};

const createAddress = () => `sqlite:${Deno.makeTempDirSync({ dir: project })}/bus.db`;

function start(runtime: string, role: string, address: string, name = runtime): Running {
  return new Running([...COMMANDS[runtime], role, address, name]);
}

/** Kills a process after it has printed some lines. Returns all its lines. */
async function killAfter(running: Running, lines: number): Promise<(string | undefined)[]> {
  await using _ = running;
  const printed = await running.stdout.take(lines);
  running.signal("SIGKILL");
  return [...printed, ...await running.stdout.rest()];
}

async function readPayloads(address: string): Promise<string[]> {
  return (await succeed("events", "-f", "{payload}", address)).split("\n").slice(0, -1);
}

async function countDoneJobs(bus: RawBus): Promise<number | undefined> {
  return (await bus.groups?.list())?.[0]?.done;
}

for (const [runtime, executable] of Object.entries(RUNTIMES)) {
  Deno.test(`${runtime}: a failed checkpoint stops the writes, and the next process recovers`, async () => {
    using gate = new SyncGate("*/bus.db");
    const address = createAddress();
    await using publisher = new Running([...gate.under, ...COMMANDS[runtime], "publish", address, "first"]);
    await publisher.stdout.next();
    gate.fail();
    const lines = await publisher.stdout.rest();
    assert.match(lines.pop() ?? "", /the disk has failed to sync/);
    const acknowledged = [...lines, ...await killAfter(start(runtime, "publish", address), 1)];
    assert.deepEqual(new Set(acknowledged).difference(new Set(await readPayloads(address))), new Set());
  });

  Deno.test(`${runtime}: mem: and sqlite: pass the conformance suite`, async () => {
    const runner = runtime === "Bun" ? "test --timeout 120000" : "--test-reporter tap";
    await using suite = new Running([
      "sh",
      "-c",
      `cd ${project} && exec '${executable}' ${runner} ./conformance.test.js 2>&1`,
    ]);
    // Each of its tests has a deadline of its own.
    let output = "";
    for (let line; (line = await suite.stdout.next()) !== undefined;) output += `${line}\n`;
    assert((await suite.status).success, output);
    const [, byNode, byBun] = /^# pass (\d+)$|^ (\d+) pass$/m.exec(output) ?? [];
    assert(Number(byNode ?? byBun) > 100, output);
  });

  Deno.test(`${runtime}: a killed publisher loses and repeats no acknowledged event`, async () => {
    const address = createAddress();
    const acknowledged = [];
    for (let kills = 0; kills < 8; kills++) {
      acknowledged.push(...await killAfter(start(runtime, "publish", address, `${kills}`), 1 + 150 * kills));
    }
    const stored = await readPayloads(address);
    assert.deepEqual(new Set(acknowledged).difference(new Set(stored)), new Set());
    assert.equal(new Set(stored).size, stored.length);
  });

  Deno.test(`${runtime}: killed workers lose no job, and repeat only those that were running`, async () => {
    const [address, jobs, kills] = [createAddress(), 5000, 6];
    await using bus = await openRawBus(address);
    await Promise.all(Array.from({ length: jobs }, (_, number) => bus.publish("n", `${number}`)));
    const handled = [];
    for (let round = 0; round < kills && await countDoneJobs(bus) !== jobs; round++) {
      handled.push(...await killAfter(start(runtime, "work", address), 1));
    }
    await using last = start(runtime, "work", address);
    await until("the end of all jobs", async () => await countDoneJobs(bus) === jobs);
    handled.push(...await killAfter(last, 0));
    assert.equal(new Set(handled).size, jobs);
    assert(handled.length <= jobs + kills * 16, `${handled.length} jobs have run`);
  });

  Deno.test(`${runtime}: a worker keeps its job while it is stopped, and loses it when it is killed`, async () => {
    const address = createAddress();
    await succeed("pub", "-d", "held", address, "n");
    for (const [index, name] of [runtime, "Deno", runtime].entries()) {
      await using holder = start(name, "hold", address);
      assert.equal(await holder.stdout.next(), `${index + 1}`);
      holder.signal("SIGSTOP");
      // A worker of the other runtime takes only the later job.
      await succeed("pub", "-d", "free", address, "n");
      await using other = start(name === "Deno" ? runtime : "Deno", "work", address);
      await using bus = await openRawBus(address);
      await until("the end of the later job", async () => await countDoneJobs(bus) === index + 1);
      assert.deepEqual(await killAfter(other, 1), ["free"]);
    }
  });

  Deno.test(`${runtime}: a cursor file resumes, and excludes a second subscriber`, async () => {
    const address = createAddress();
    const cursor = `${address.slice("sqlite:".length)}.cursor`;
    for (const payload of ["a", "b"]) await succeed("pub", "-d", payload, address, "n");
    await using first = start(runtime, "resume", address, cursor);
    assert.deepEqual(await first.stdout.take(2), ["a", "b"]);
    await using second = start(runtime, "resume", address, cursor);
    assert.match(await second.stdout.next() ?? "", /cannot use the cursor .*: another process is using it/);
    assert.match((await ollie(["sub", "--cursor", cursor, address])).stderr, /another process is using it/);
    await killAfter(first, 0);
    await succeed("pub", "-d", "c", address, "n");
    await using third = start(runtime, "resume", address, cursor);
    assert.match(await third.stdout.next() ?? "", /^[bc]$/);
  });

  Deno.test(`${runtime}: a program that forgets to close its bus exits, and leaves all events in one file`, async () => {
    const address = createAddress();
    await using running = start(runtime, "forget", address);
    assert.deepEqual(await running.stdout.rest(), []);
    assert.equal(Deno.statSync(`${address.slice("sqlite:".length)}-wal`).size, 0);
    assert.deepEqual(await readPayloads(address), [""]);
  });

  Deno.test(`${runtime}: the errors of a bus say what to do`, async () => {
    const expected = {
      [`${project}/directory`]: /^unsupported: cannot open .*: such a bus needs Deno; use one of sqlite:, mem:, ws:/,
      [`sqlite:${project}/missing/bus.db`]: /^failed: cannot open .*: its directory is missing; create /,
      [`sqlite:${project}/package.json`]: /^failed: cannot open .*: it is damaged, or not a bus /,
      [`sqlite:${project}/package.json/bus.db`]: /^failed: cannot open [^ ]*: (it is )?not a directory$/,
    };
    for (const [address, message] of Object.entries(expected)) {
      await using running = start(runtime, "forget", address);
      assert.match(await running.stdout.next() ?? "", message);
    }
  });
}

Deno.test("Node: a program that reads its bus with better-sqlite3 loses no acknowledged event", async () => {
  const address = createAddress();
  await using running = start("Node", "query", address);
  const lines = await running.stdout.rest();
  assert.match(lines.pop() ?? "", /its write-ahead log was removed.*better-sqlite3/);
  assert.deepEqual(await readPayloads(address), lines);
});

Deno.test("the commits of each runtime wake the subscribers of all others", async () => {
  await using stack = new AsyncDisposableStack();
  const address = createAddress();
  const processes = Object.keys(COMMANDS).map((runtime) => stack.use(start(runtime, "answer", address)));
  for (const { stdout } of processes) assert.equal(await stdout.next(), "ready");
  // Each process leaves in turn, so that others take over any role that it had.
  for (; processes.length > 0; await processes.shift()?.[Symbol.asyncDispose]()) {
    for (let round = 0; round < 3; round++) {
      await succeed("pub", "-d", "", address, "ping");
      for (const { stdout } of processes) {
        assert.deepEqual(await stdout.take(processes.length), processes.map(() => "pong"));
      }
    }
  }
});

Deno.test("the executable and all runtimes publish to one database at once, and share its jobs", async () => {
  await using stack = new AsyncDisposableStack();
  const address = createAddress();
  const runtimes = Object.keys(COMMANDS);
  const workers = runtimes.map((runtime) => stack.use(start(runtime, "work", address)));
  const hub = stack.use(new Running([...OLLIE, "hub", "-l", "0", address]));
  const url = await hub.listening();
  const publishers = [
    ...runtimes.map((runtime) => start(runtime, "publish", address)),
    start("Bun", "publish", url, "hub"),
  ];
  const acknowledged = (await Promise.all(publishers.map((publisher) => killAfter(publisher, 300)))).flat();
  hub.signal("SIGTERM");
  await hub.status;
  const stored = await readPayloads(address);
  assert.deepEqual(new Set(acknowledged).difference(new Set(stored)), new Set());
  await using bus = await openRawBus(address);
  await until("the end of all jobs", async () => await countDoneJobs(bus) === stored.length);
  const handled = (await Promise.all(workers.map((worker) => killAfter(worker, 0)))).flat();
  assert.deepEqual(handled.sort(), stored.sort());
});

for (const [runtime, command] of Object.entries(COMMANDS)) {
  Deno.test(`${runtime}: a backup under load has the acknowledged events`, async () => {
    const [address, copy] = [createAddress(), createAddress()];
    // Without all permissions, Deno refuses some features of SQLite.
    const scoped = command.flatMap((word) => word === "-qA" ? ["-q", `-R=${project}`, `-W=${project}`] : word);
    await using service = new Running([...scoped, "backUp", address, copy.slice("sqlite:".length)]);
    assert.deepEqual(await service.stdout.rest(), ["saved"]);
    const saved = await readPayloads(copy);
    assert.deepEqual(saved, (await readPayloads(address)).slice(0, Math.max(100, saved.length)));
  });
}
