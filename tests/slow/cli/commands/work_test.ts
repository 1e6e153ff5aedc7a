/** `ollie work`: its options, and how the commands end when ollie exits. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { until, within } from "../../../support/deadline.ts";
import { OLLIE, ollie, OLLIE_IN_SHELL, Running } from "../../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import { isRunning, jobThatIs, startWork } from "../../../cli/commands/working.ts";

/** A command that runs until it is killed, with a program in the background. It prints the ids of both. */
const ENDLESS = "sleep 1000 & echo $$ $!; wait";

async function readPids(running: Running): Promise<[command: number, background: number]> {
  const [command, background] = (await running.stdout.next() ?? "").split(" ").map(Number);
  assert(command > 0 && background > 0);
  return [command, background];
}

async function interrupt(running: Running): Promise<void> {
  running.signal("SIGINT");
  assert.equal((await running.status).signal, "SIGINT");
}

Deno.test("a command gets the bus and the headers of its event, and not those of an outer worker", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  const headers = { "x-github-event": "push", "x_github_event": "forged", "a.b": "c", "title": "a = é $HOME" };
  await bus.publish("hook", "", { headers });
  const env = { OLLIE_BUS: "./bus", OLLIE_HEADER_OUTER: "1", OLLIE_ID: "outer", OTHER: "kept" };
  const { stdout } = await ollie(["work", "-g", "g", "--drain", "--", "env"], { cwd: directory.path, env });
  assert.deepEqual(stdout.match(/^(OLLIE_(BUS|HEADER|ID=outer)|OTHER=).*/gm)?.sort(), [
    `OLLIE_BUS=${directory.path}/bus`,
    "OLLIE_HEADER_TITLE=a = é $HOME",
    "OLLIE_HEADER_X_GITHUB_EVENT=push",
    "OTHER=kept",
  ]);
});

Deno.test("the output of a command is a part of its attempt, also while it runs", async () => {
  using directory = temporaryDirectory();
  const go = `${directory.path}/go`;
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  const { id } = await bus.publish("color", "red");
  const script = `echo one; until [ -e ${go} ]; do sleep 0.01; done; echo two >/dev/stderr`;
  await using running = await startWork(`${directory.path}/bus`, [], script);
  const attempts = async () => (await bus.groups.job("g", id))?.attempts.map(({ status, output }) => [status, output]);
  await until("the first output", async () => `${await attempts()}` === "running,one\n");
  Deno.writeTextFileSync(go, "");
  await until("the end of the job", async () => (await bus.groups.list())[0].done === 1);
  assert.deepEqual(await attempts(), [["done", "one\ntwo\n"]]);
  assert.deepEqual([await running.stdout.next(), await running.stderr.next()], ["one", "two"]);
});

Deno.test("an attempt keeps the end of a long output, and the worker prints all of it", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const text = "0123456789".repeat(100_000);
  const { id } = await bus.publish("text", text);
  // Like a shell, ollie runs a script that has no `#!`.
  Deno.writeTextFileSync(`${directory.path}/script`, "cat\n", { mode: 0o755 });
  const { stdout } = await ollie(["work", "-g", "g", "--drain", directory.path, "--", `${directory.path}/script`]);
  assert(stdout === text);
  const [{ output, skipped }] = (await bus.groups.job("g", id))?.attempts ?? [];
  assert(output === text.slice(-65_536));
  assert.equal(skipped, text.length - 65_536);
});

Deno.test("the command of a cancelled job is ended, and the worker takes the next job", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const { id } = await bus.publish("color", "red");
  await using running = await startWork(directory.path, [], `[ $OLLIE_TOPIC = color ] || exec cat; ${ENDLESS}`);
  const pids = await readPids(running);
  assert.equal(await bus.groups.cancel("g", [id]), 1);
  await until("the end of the job", async () => (await bus.groups.job("g", id))?.state === "cancelled");
  assert.deepEqual(pids.filter(isRunning), []);
  await bus.publish("size", "1\n");
  assert.equal(await running.stdout.next(), "1");
});

Deno.test("ollie jobs retry ends the command of a running job, and starts it again", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const { id } = await bus.publish("color", "red");
  await using running = await startWork(directory.path, ["--retries", "0"], ENDLESS);
  const pids = await readPids(running);
  assert.equal((await ollie(["jobs", "retry", directory.path, id])).stdout, "trying again: 1\n");
  await readPids(running);
  assert.deepEqual(pids.filter(isRunning), []);
  running.signal("SIGKILL");
});

Deno.test("a restarted job keeps its place when its frozen worker is killed", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const { id } = await bus.publish("color", "red\n");
  await bus.publish("color", "blue\n");
  await using frozen = await startWork(directory.path, ["--retries", "0", "--order", "topic"], ENDLESS);
  await readPids(frozen);
  await using other = await startWork(directory.path, [], "cat");
  frozen.signal("SIGSTOP");
  await bus.groups.retry("g", [id]);
  const { stdout } = await ollie(["jobs", "-g", "g", directory.path]);
  frozen.signal("SIGKILL");
  assert.match(stdout, /^running\t.*kill the worker\tcolor\nwaiting\t/);
  assert.deepEqual([await other.stdout.next(), await other.stdout.next()], ["red", "blue"]);
});

Deno.test("--drain waits for retries, and exits with status 1 only if a job has died in this run", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const status of ["0", "1"]) await bus.publish("status", status);
  const options = ["-g", "g", "--drain", "--retries", "1", "--backoff", "100ms"];
  const drain = async () => {
    const script = "echo $OLLIE_ATTEMPT; exit $(cat)";
    const { code, stdout, stderr } = await ollie(["work", ...options, directory.path, "--", "sh", "-c", script]);
    return [code, stdout, stderr.split("\n").at(-2)];
  };
  const drained = "ollie work: the group g has no work left";
  assert.deepEqual(await drain(), [
    1,
    "1\n1\n2\n",
    `${drained}; 1 job has died: see ollie jobs -g g ${directory.path}`,
  ]);
  assert.deepEqual(await drain(), [0, "", drained]);
});

Deno.test("--drain leaves the jobs of other filters, which ollie jobs reports and removes", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const wide = bus.work("g", ["a", "b"]);
  await wide.ready;
  await wide.return();
  for (const topic of ["b", "a"]) await bus.publish(topic, topic);
  const { code, stdout } = await ollie(["work", "-g", "g", "-e", "a", "--drain", path, "--", "cat"]);
  assert.deepEqual([code, stdout], [0, "a"]);
  await using jobs = bus.work("g", "a");
  await jobs.ready;
  assert.match((await ollie(["jobs", path])).stdout, /^g\t1\t1\t.*\tno worker for "b"\t"a" "b"$/m);
  assert.equal(
    (await ollie(["jobs", "remove-filter", "-e", "b", path])).stdout,
    "removed the filter b from the group g\n",
  );
  assert.deepEqual(await bus.groups.jobs("g"), []);
});

Deno.test("--drain waits for a job that another worker has", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red");
  await using jobs = bus.work("g");
  const { value: job } = await jobs.next();
  await using running = await startWork(directory.path, ["--drain"], "cat");
  await bus.publish("color", "green\n");
  assert.equal(await running.stdout.next(), "green");
  await job?.fail("no red");
  assert.equal((await running.status).code, 1);
});

Deno.test("a worker changes the settings of its group that it names, and keeps the others", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const settingsAfter = async (options: string) => {
    await using _running = await startWork(directory.path, options.split(" "), "true");
    const [{ rate, limit, announce, history }] = await bus.groups.list();
    return [rate ?? null, limit ?? null, announce ?? false, history];
  };
  const rate = { jobs: 10, periodMs: 60_000 };
  assert.deepEqual(await settingsAfter("--rate 10/m --limit 3 --announce --history 7"), [rate, 3, true, 7]);
  assert.deepEqual(await settingsAfter("--rate none --limit none --no-announce"), [null, null, false, 7]);
});

Deno.test("what a command publishes belongs to the trace of its event", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
  await using sizes = bus.subscribe("size");
  await bus.publish("color", "red", { headers: { traceparent } });
  const publish = `${OLLIE_IN_SHELL} pub -d 3 ${directory.path} size`;
  await using running = await startWork(directory.path, ["-e", "color"], publish);
  assert.deepEqual({ ...(await sizes.next()).value?.headers }, { traceparent });
  await interrupt(running);
});

Deno.test("a job waits while the commands of others have all file descriptors", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const payloads = Array.from({ length: 40 }, (_, i) => `${i + 10}`);
  for (const payload of payloads) await bus.publish("n", `${payload}\n`);
  const command = ["sh", "-c", `cat; until [ -e ${path}/end ]; do sleep 0.1; done`];
  await using running = new Running(
    ["sh", "-c", 'ulimit -n 100; exec "$@"', "-", ...OLLIE, "work", "-g", "g", "-j", "40", path, "--", ...command],
  );
  assert.deepEqual(await running.stderr.take(2), [
    "ollie work: working on the group g",
    "ollie work: cannot run sh: too many open files; trying again: raise the limit (ulimit -n), or lower -j or --batch",
  ]);
  Deno.writeTextFileSync(`${path}/end`, "");
  assert.deepEqual((await running.stdout.take(40)).sort(), payloads);
  running.signal("SIGTERM");
  assert.equal((await running.status).code, 0);
});

Deno.test("exit status 75 returns the job without counting the attempt", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const { id } = await bus.publish("color", "red");
  const options = ["--backoff", "1ms..10ms", "--retries", "0"];
  await using running = await startWork(directory.path, options, "echo $OLLIE_ATTEMPT; exit 75");
  assert.deepEqual(await running.stdout.take(4), ["1", "1", "1", "1"]);
  await interrupt(running);
  assert.equal((await bus.groups.jobs("g"))[0].failures, 0);
  const [{ status, reason }] = (await bus.groups.job("g", id))?.attempts ?? [];
  assert.deepEqual([status, reason], ["released", "exit status 75"]);
});

Deno.test("--timeout ends the command and the processes that it started, and the attempt has failed", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red");
  await using running = await startWork(directory.path, ["--timeout", "1s", "--backoff", "1h"], ENDLESS);
  const pids = await readPids(running);
  assert.equal((await jobThatIs("retrying", bus)).reason, "it took more than 1 s");
  assert.deepEqual(pids.filter(isRunning), []);
});

for (
  const [stream, redirection, script] of [
    ["standard output", ">", "yes"],
    // This output fits in the pipes, so the command exits.
    ["standard output", ">", "head -c 70000 /dev/zero"],
    ["standard error", "2>", "yes >&2"],
  ]
) {
  Deno.test(`--timeout ends each attempt of ${script} if no program reads the worker's ${stream}`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    await using bus = new DirectoryBus(`${path}/bus`);
    await bus.publish("color", "red");
    const work = `work -g g --drain --timeout 1s --retries 1 --backoff 1ms ${path}/bus -- sh -c '${script}'`;
    const command = `mkfifo ${path}/fifo; exec 3<>${path}/fifo; exec ${OLLIE_IN_SHELL} ${work} ${redirection}&3`;
    await using running = new Running(["sh", "-c", command]);
    assert.equal((await within(running.status, "the end of the worker")).code, 1);
    const reason = `it took more than 1 s, and no program reads the worker's ${stream}`;
    const job = await jobThatIs("dead", bus);
    assert.deepEqual([job.failures, job.reason?.split("\n")[0]], [2, reason]);
    if (redirection === ">") assert((await running.stderr.rest())[1].endsWith(`failed: ${reason}`));
  });
}

Deno.test("a command that ignores SIGTERM is killed", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red");
  await using running = await startWork(directory.path, ["--timeout", "1s"], `trap '' TERM; ${ENDLESS}`);
  const [command, background] = await readPids(running);
  await until("the end of the commands", () => !isRunning(command) && !isRunning(background));
});

Deno.test("the commands of a killed worker are killed, and another worker gets the job", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red");
  await using killed = await startWork(directory.path, [], ENDLESS);
  const [command, background] = await readPids(killed);
  await using other = await startWork(directory.path, ["--backoff", "1ms"], "echo $OLLIE_ATTEMPT; cat");
  killed.signal("SIGKILL");
  await until("the end of the commands", () => !isRunning(command) && !isRunning(background));
  assert.equal(await other.stdout.next(), "2");
  await until("the end of the job", async () => (await bus.groups.list())[0].done === 1);
});

Deno.test("after a signal, ollie work finishes the running commands and takes no more jobs", async () => {
  using directory = temporaryDirectory();
  const go = `${directory.path}/go`;
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  for (const color of ["red", "green", "blue"]) await bus.publish("color", color);
  const script = `echo begun; while ! [ -e ${go} ]; do sleep 0.01; done; echo ended`;
  for (const [signal, code] of [["SIGINT", 130], ["SIGTERM", 0]] as const) {
    await using running = await startWork(`${directory.path}/bus`, [], script);
    assert.equal(await running.stdout.next(), "begun");
    running.signal(signal);
    assert.match(await running.stderr.next() ?? "", /finishing the running commands/);
    Deno.writeTextFileSync(go, "");
    assert.equal((await running.status).code, code);
    assert.deepEqual(await running.stdout.rest(), ["ended"]);
    Deno.removeSync(go);
  }
  const [{ done, jobs }] = await bus.groups.list();
  assert.deepEqual([done, jobs], [2, { waiting: 1, running: 0, retrying: 0, dead: 0 }]);
});

Deno.test("--drain ends by the signal that stops it, after the running job", async () => {
  using directory = temporaryDirectory();
  const go = `${directory.path}/go`;
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  for (const color of ["red", "green"]) await bus.publish("color", color);
  const script = `echo begun; until [ -e ${go} ]; do sleep 0.01; done`;
  await using running = await startWork(`${directory.path}/bus`, ["--drain"], script);
  await running.stdout.next();
  running.signal("SIGTERM");
  assert.match(await running.stderr.next() ?? "", /finishing the running commands/);
  Deno.writeTextFileSync(go, "");
  assert.equal((await running.status).signal, "SIGTERM");
  const [{ done, jobs }] = await bus.groups.list();
  assert.deepEqual([done, jobs.waiting], [1, 1]);
});

Deno.test("after a second signal, ollie work ends the commands and returns their jobs", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const color of ["red", "green"]) await bus.publish("color", color);
  await using running = await startWork(directory.path, ["-j", "2"], ENDLESS);
  const pids = [...await readPids(running), ...await readPids(running)];
  running.signal("SIGTERM");
  assert.match(await running.stderr.next() ?? "", /another signal kills them/);
  running.signal("SIGINT");
  assert.equal((await running.status).signal, "SIGTERM");
  assert.deepEqual(pids.filter(isRunning), []);
  const jobs = await bus.groups.jobs("g");
  assert.deepEqual(jobs.map(({ state, failures }) => [state, failures]), [["waiting", 0], ["waiting", 0]]);
});

Deno.test("a command need not read its input, nor end its background processes", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", new Uint8Array(5_000_000));
  await using running = await startWork(directory.path, [], "sleep 1000 & echo $!");
  const background = Number(await running.stdout.next());
  await until("the end of the job", async () => (await bus.groups.list())[0].done === 1);
  assert(isRunning(background));
  Deno.kill(background, "SIGKILL");
});

Deno.test("ollie work exits if a command cannot be started, and returns the job", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red");
  const { code, stderr } = await ollie(["work", "-g", "g", directory.path, "--", "no-such-program"]);
  assert.equal(code, 1);
  assert.match(stderr, /\nollie work: cannot run no-such-program: there is no such program/);
  const [{ state, failures }] = await bus.groups.jobs("g");
  assert.deepEqual([state, failures], ["waiting", 0]);
});

Deno.test("ollie work fails at once if its program does not exist, and creates nothing", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const { code, stderr } = await ollie(["work", "-g", "g", "./bus", "--", "./missing"], { cwd: path });
  assert.deepEqual([code, stderr], [1, `ollie work: cannot run ./missing: there is no such program in ${path}\n`]);
  assert.deepEqual([...Deno.readDirSync(path)], []);
});

Deno.test("with --new, a new group begins without the stored events", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red\n");
  await using running = await startWork(directory.path, ["--new"], "cat");
  await bus.publish("color", "green\n");
  assert.equal(await running.stdout.next(), "green");
  await interrupt(running);
});

Deno.test("a command gets %00 in place of a NUL in the topic", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  Deno.mkdirSync(`${path}/events`);
  Deno.writeTextFileSync(`${path}/events/2026-12-01T08:00:00,000000000+00:00_a%00b`, "x");
  await using running = await startWork(path, [], "echo $OLLIE_TOPIC");
  assert.equal(await running.stdout.next(), "a%00b");
});

Deno.test("a request with a wrong topic for its answer is handled, but not answered", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("double", "1", { headers: { "reply-to": "reply.a..b" } });
  await using _running = await startWork(directory.path, ["--reply"], "cat");
  await until("the end of the job", async () => (await bus.groups.list())[0].done === 1);
  assert.equal((await bus.request("double", "2")).text(), "2");
});

Deno.test("ollie work refuses a wrong command line and creates nothing", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  const mistakes: [args: string[], message: string][] = [
    [["-g", "g", bus], "name the command after --"],
    [[bus, "--", "true"], "name the work group: -g GROUP"],
    [["-g", "g", bus, "true"], "write -- before the command: -- true"],
    [["-g", "a.b", bus, "--", "true"], '"a.b" is not the name of a work group'],
    [
      ["-g", "g", "-e", "a.b.c.d.e.f.g.h.i.j.k.*.*", bus, "--", "true"],
      'the filter "a.b.c.d.e.f.g.h.i.j.k.*.*" has 13 parts',
    ],
    [["-g", "g", "-e", "a..b", bus, "--", "true"], 'the filter "a..b" has an empty segment'],
    [["-g", "g", "--dead-on", "256", bus, "--", "true"], "--dead-on takes an exit status up to 255, not 256"],
    [["-g", "g", "--backoff", "5m..1s", bus, "--", "true"], "--backoff takes the shorter time first"],
    [["-g", "g", "--order", "topics", bus, "--", "true"], "--order takes none or topic or id"],
    [["-g", "g", "--rate", "10", bus, "--", "true"], "--rate takes a rate such as 10/s, 10/m or 5/30s, or none"],
    [["-g", "g", "--no-sync", "ws://127.0.0.1:1", "--", "true"], "--no-sync needs a directory"],
    [["-g", "g", "mem:", "--", "true"], "cannot use mem: here: it is a bus within one process"],
    [["--handlers", "/", "-g", "g", bus], "--handlers allows no other option and no command"],
  ];
  await Promise.all(mistakes.map(async ([args, message]) => {
    const { code, stderr } = await ollie(["work", ...args]);
    assert.equal(code, 2, stderr);
    assert(stderr.startsWith(`ollie work: ${message}`), stderr);
  }));
  assert(!exists(bus));
});

Deno.test("ollie work says why it cannot work on a directory with an empty id", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await ollie(["pub", "-d", "1", path]);
  Deno.writeTextFileSync(`${path}/id`, "");
  const { code, stderr } = await ollie(["work", "-g", "g", "--drain", path, "--", "true"]);
  assert.equal(code, 1);
  assert.match(stderr, /cannot read the identity .*; remove it to get a new identity/);

  await using hub = new Running([...OLLIE, "hub", "--listen", "127.0.0.1:0", path]);
  const address = (await hub.listening()).replace("http", "ws");
  await using worker = new Running([...OLLIE, "work", "-g", "g", address, "--", "true"]);
  assert.match((await worker.stderr.take(2)).join("\n"), /cannot run the jobs of the group g: /);
});

Deno.test("ollie work raises its limit of open files as far as it may", async () => {
  using directory = temporaryDirectory();
  const limits = 'ulimit -n 900; ulimit -S -n 100; exec "$@"';
  await using running = new Running([
    "sh",
    "-c",
    limits,
    "-",
    ...OLLIE,
    "work",
    "-g",
    "g",
    directory.path,
    "--",
    "cat",
  ]);
  await running.stderr.next();
  assert.match(Deno.readTextFileSync(`/proc/${running.pid}/limits`), /^Max open files +900 +900 /m);
});
