/** `ollie work`: a command has its whole payload, and two attempts of a job never run at once. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { until } from "../../../support/deadline.ts";
import { OLLIE, Running, startListening } from "../../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import { drainInBatches, publishRows } from "../../../cli/commands/work_batches.ts";
import { checkAlone, isRunning, jobThatIs, startWork } from "../../../cli/commands/working.ts";

/** Runs a program without an environment. Outside Linux, a worker needs that to find the process, so it stays. */
const BARE = Deno.build.os === "linux" ? "env -i" : "env";

/**
 * A script that starts three processes in sessions of their own, each of which prints its id. The first has only the
 * environment of the command, the second only its standard input, and the third only its other descriptors.
 */
const ESCAPING = `
  endless='echo $$; exec sleep 1000 >/dev/null 2>&1'
  bash -c 'exec 10<&- 11<&- 8<&0; setsid sh -c "$0" & ${BARE} setsid sh -c "$0" <&8 8<&- &' "$endless"
  ${BARE} setsid sh -c "$endless" &`;

/** Kills the process that would kill the commands of a worker. */
function killGuard(worker: number): void {
  const [guard] = Deno.readTextFileSync(`/proc/${worker}/task/${worker}/children`).split(" ");
  Deno.kill(Number(guard), "SIGKILL");
}

Deno.test("--timeout ends a child that has a process group of its own, before the next attempt", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red");
  const script = `${checkAlone(`${directory.path}/lock`)}; timeout 20 sleep 6; exit $?`;
  await using running = await startWork(directory.path, ["--timeout", "1s", "--backoff", "1ms"], script);
  assert.deepEqual(await running.stdout.take(2), ["alone", "alone"]);
});

Deno.test("the processes that a failed command leaves in other sessions are ended", async () => {
  using directory = temporaryDirectory();
  const go = `${directory.path}/go`;
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red");
  const script = `${ESCAPING} until [ -e ${go} ]; do sleep 0.01; done; exit 1`;
  await using running = await startWork(directory.path, ["--retries", "0"], script);
  const pids = (await running.stdout.take(3)).map(Number);
  assert.deepEqual(pids.filter(isRunning), pids);
  Deno.writeTextFileSync(go, "");
  await jobThatIs("dead", bus);
  assert.deepEqual(pids.filter(isRunning), []);
});

Deno.test("the processes that a command has in other sessions are killed with the worker", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red");
  await using running = await startWork(directory.path, [], `${ESCAPING} wait`);
  const pids = (await running.stdout.take(3)).map(Number);
  running.signal("SIGKILL");
  await until("the end of the processes", () => !pids.some(isRunning));
});

Deno.test("a command that survives its worker reads its whole payload, and the next attempt ends it", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await bus.publish("image", new Uint8Array(200_000));
  const alone = checkAlone(`${path}/lock`);
  const script = `${alone}; ${ESCAPING} until [ -e ${path}/go ]; do sleep 0.01; done; wc -c >>${path}/go; wait`;
  await using killed = await startWork(path, [], script);
  await killed.stdout.take(4);
  killGuard(killed.pid);
  killed.signal("SIGKILL");
  await killed.status;
  Deno.writeTextFileSync(`${path}/go`, "", { append: true });
  await until("the count", () => Deno.readTextFileSync(`${path}/go`) !== "");
  assert.equal(Deno.readTextFileSync(`${path}/go`), "200000\n");
  await using other = await startWork(path, ["--backoff", "1ms"], `${alone}; wc -c`);
  assert.deepEqual(await other.stdout.take(2), ["alone", "200000"]);
});

Deno.test("the next attempt of any job of a batch ends the command that has survived its worker", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  for (const topic of ["first", "second"]) await bus.publish(topic, "");
  const alone = checkAlone(`${path}/lock`);
  await using killed = await startWork(path, ["--batch", "2", "--backoff", "1ms"], `${alone}; exec sleep 1000`);
  await killed.stdout.next();
  killGuard(killed.pid);
  killed.signal("SIGKILL");
  await killed.status;
  await using other = await startWork(path, ["-e", "second"], alone);
  assert.equal(await other.stdout.next(), "alone");
});

for (const place of ["a directory", "a hub"]) {
  Deno.test(`a job that an operator retries ends the command of its batch that has survived, on ${place}`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    await using bus = new DirectoryBus(path);
    for (const topic of ["first", "second"]) await bus.publish(topic, "");
    const alone = checkAlone(`${path}/lock`);
    await using killed = await startWork(path, ["--batch", "2"], `${alone}; exec sleep 1000`);
    await killed.stdout.next();
    killGuard(killed.pid);
    killed.signal("SIGKILL");
    await killed.status;
    await until("the failure", async () => (await bus.groups.jobs("g")).every(({ state }) => state !== "running"));
    assert.equal(await bus.groups.retry("g", (await bus.groups.jobs("g")).map(({ id }) => id)), 2);
    const hub = place === "a hub" ? await startListening("hub", ["-l", "0", path]) : undefined;
    await using _hub = hub?.running;
    const address = hub?.address.replace("http", "ws") ?? path;
    await using other = await startWork(address, ["-e", "second"], `echo $OLLIE_ATTEMPT; ${alone}`);
    assert.deepEqual(await other.stdout.take(2), ["1", "alone"]);
  });
}

Deno.test("a pause stops an attempt that has waited for the end of an earlier one", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const { id } = await bus.publish("color", "red");
  const wait = `until [ -e ${path}/go ]; do sleep 0.01; done`;
  const script = `exec >/dev/null 2>&1; trap ': >${path}/stopping' TERM; : >${path}/started; ${wait}`;
  await using killed = await startWork(path, ["--backoff", "1ms"], script);
  await until("the command", () => exists(`${path}/started`));
  killGuard(killed.pid);
  killed.signal("SIGKILL");
  await using _other = await startWork(path, [], "true");
  await until("the signal", () => exists(`${path}/stopping`));
  await bus.groups.pause("g");
  Deno.writeTextFileSync(`${path}/go`, "");
  await until("the end of the attempt", async () => (await bus.groups.job("g", id))?.state !== "running");
  assert.equal((await bus.groups.job("g", id))?.state, "retrying");
});

Deno.test("no job of a frozen worker's batch runs beside it, although its attempt has not counted", async () => {
  if (Deno.build.os !== "linux") return;
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  for (const topic of ["first", "second"]) await bus.publish(topic, "");
  const { running, address } = await startListening("hub", ["-l", "0", path]);
  await using hub = running;
  const alone = checkAlone(`${path}/lock`);
  await using frozen = await startWork(address.replace("http", "ws"), ["--batch", "2"], `${alone}; exec sleep 1000`);
  await frozen.stdout.next();
  frozen.signal("SIGSTOP");
  hub.signal("SIGKILL");
  await using other = await startWork(path, ["-e", "second", "--backoff", "1ms"], `exec >&2; ${alone}`);
  assert.match(await other.stderr.next() ?? "", /must wait/);
  const { attempts } = await bus.groups.job("g", (await bus.groups.jobs("g"))[1].id) ?? assert.fail();
  assert.equal(attempts[0].reason, "the worker's server vanished");
  frozen.signal("SIGKILL");
  while (await other.stderr.next() !== "alone");
});

Deno.test("a worker with few descriptors runs smaller batches", async () => {
  if (Deno.build.os !== "linux") return;
  using directory = temporaryDirectory();
  const bus = `sqlite:${directory.path}/bus.db`;
  await publishRows(bus, 300);
  const work = [...OLLIE, "work", "-g", "g", "--batch", "300", "--drain", bus, "--", "wc", "-l"];
  await using worker = new Running(["sh", "-c", 'ulimit -n 256; exec "$@"', "sh", ...work]);
  assert.deepEqual(await worker.stdout.take(4), ["96", "96", "96", "12"]);
});

Deno.test("the command of the largest batch starts", async () => {
  using directory = temporaryDirectory();
  const bus = `sqlite:${directory.path}/bus.db`;
  await publishRows(bus, 10_000);
  const { code, stdout, stderr } = await drainInBatches(bus, ["--batch", "10000"], "wc -l");
  assert.deepEqual(
    [code, stdout.trim().split("\n").reduce((sum, count) => sum + Number(count), 0)],
    [0, 10_000],
    stderr,
  );
});

Deno.test("a worker does not end a process whose id is in the path of another one's input", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await bus.publish("color", "red");
  const script = `echo $OLLIE_LOCK; until [ -e ${path}/go ]; do sleep 0.01; done; exit 1`;
  await using running = await startWork(path, ["--retries", "0"], script);
  await using victim = new Running(["sleep", "1000"]);
  const forged = `${path}/a\n/proc/${victim.pid}`;
  Deno.mkdirSync(forged, { recursive: true });
  const input = `${forged}/memfd:${await running.stdout.next()}`;
  Deno.writeTextFileSync(input, "");
  await using attacker = new Running(["sh", "-c", 'exec <"$0"; echo open; exec sleep 1000', input]);
  await attacker.stdout.next();
  Deno.writeTextFileSync(`${path}/go`, "");
  await jobThatIs("dead", bus);
  assert(isRunning(victim.pid));
});
