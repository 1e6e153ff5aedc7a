/** Processes that are stopped, that get their signals together, and that outlive each other. */
import assert from "node:assert/strict";
import { DirectoryBus, openRawBus } from "../../../lib/backends/mod.ts";
import { isRunning, startWork } from "../../cli/commands/working.ts";
import { until } from "../../support/deadline.ts";
import { ollie, shell, startListening, startServer, succeed } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

async function listJobs(path: string): Promise<{ state: string; failures: number }[]> {
  await using bus = new DirectoryBus(path);
  return (await bus.groups.jobs("g", ["done", "dead", "waiting", "retrying"])).map(({ state, failures }) => {
    return { state, failures };
  });
}

for (const isCommandStopped of [false, true]) {
  const who = isCommandStopped ? "it is stopped with its worker" : "its worker is stopped";
  Deno.test(`a command does not time out while ${who}`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    // The command stops its worker itself, so the speed of the machine does not count.
    const script = `kill -STOP $PPID; echo $$ >${path}/pid; ${isCommandStopped ? "kill -STOP $$; sleep 0.2" : ""}`;
    await using worker = await startWork(path, ["--timeout", "3s", "--retries", "0"], script);
    await succeed("pub", "-d", "", path, "job");
    await shell(`until [ -s pid ]; do sleep 0.05; done; sleep 3.5; kill -CONT $(cat pid) ${worker.pid}`, { cwd: path });
    await until("the end of the job", async () => (await listJobs(path)).length > 0);
    assert.deepEqual(await listJobs(path), [{ state: "done", failures: 0 }]);
  });
}

const COMMANDS = {
  "dies of it": "echo $$; exec sleep 600",
  "exits with 143": "trap 'exit 143' TERM; echo $$; sleep 600 & wait",
  "cleans up and exits with 1": "trap 'exit 1' TERM; echo $$; sleep 600 & wait",
};

for (const [reaction, script] of Object.entries(COMMANDS)) {
  Deno.test(`an attempt does not count when the worker gets SIGTERM with a command that ${reaction}`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    await succeed("pub", "-d", "", path, "job");
    await using worker = await startWork(path, ["--retries", "0"], script);
    const command = Number(await worker.stdout.next());
    for (const pid of [worker.pid, -command]) Deno.kill(pid, "SIGTERM");
    assert.equal((await worker.status).code, 0);
    assert.deepEqual(await listJobs(path), [{ state: "waiting", failures: 0 }]);
    assert.equal((await ollie(["work", "-g", "g", "--retries", "0", "--drain", path, "--", "true"])).code, 0);
  });
}

Deno.test("an attempt counts when only its command gets SIGTERM", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await succeed("pub", "-d", "", path, "job");
  await using worker = await startWork(path, ["--retries", "0", "--drain"], "kill $$");
  assert.equal((await worker.status).code, 1);
  assert.deepEqual(await listJobs(path), [{ state: "dead", failures: 1 }]);
});

for (const signal of ["SIGTERM", "SIGKILL"] as const) {
  Deno.test(`the daemon of a finished job can print after ${signal} has ended the worker`, async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    await succeed("pub", "-d", "", path, "job");
    // It prints more than a pipe holds.
    const daemon = "until [ -e go ]; do sleep 0.05; done; seq 99999 && seq 99999 >&2 && touch alive";
    await using worker = await startWork(path, [], `cd ${path}; (${daemon}) & echo $!`);
    const pid = Number(await worker.stdout.next());
    await until("the done job", async () => (await listJobs(path))[0]?.state === "done");
    worker.signal(signal);
    // No process keeps the worker's own output open.
    await Promise.all([worker.stdout.rest(), worker.stderr.rest()]);
    Deno.writeTextFileSync(`${path}/go`, "");
    await until("the end of the daemon", () => !isRunning(pid));
    assert(Deno.statSync(`${path}/alive`).isFile);
  });
}

Deno.test("a cursor can be used again once its bus is closed", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  for (const color of ["red", "green"]) await succeed("pub", "-d", color, path, "color");
  const hub = await startListening("hub", ["--listen", "0", path]);
  await using _hub = hub.running;
  const ninep = await startServer("--listen", "tcp:0", path);
  await using _ninep = ninep.running;
  for (const [i, address] of [path, hub.address.replace("http", "ws"), ninep.address].entries()) {
    const texts = [];
    for (const acknowledges of [false, true, true]) {
      const bus = await openRawBus(address);
      const { value: event } = await bus.subscribe("color", { cursor: `${path}.${i}`, ack: "manual" }).next();
      texts.push(event?.text());
      if (acknowledges) await event?.ack();
      await bus.close();
    }
    assert.deepEqual(texts, ["red", "red", "green"], address);
  }
});
