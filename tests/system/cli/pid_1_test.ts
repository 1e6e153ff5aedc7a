/** Ollie as the first process of a container: the kernel drops signals that such a process has no listener for. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { until } from "../../support/deadline.ts";
import { OLLIE, Running, startServer } from "../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../support/temporary.ts";

/** Words before a command that run it as process 1, and end it with the test. */
const AS_PID_1 = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"];

/** Returns the id of a process's only child, as this process sees it. */
async function findChild(pid: number): Promise<number> {
  let child = 0;
  await until("the child", () => {
    child = Number(Deno.readTextFileSync(`/proc/${pid}/task/${pid}/children`).trim());
    return child > 0;
  });
  return child;
}

/** Waits until a process reads from its standard input, a pipe. It has started then. */
async function readsInput(pid: number): Promise<void> {
  await until("its wait for input", () => {
    const threads = Array.from(Deno.readDirSync(`/proc/${pid}/task`), ({ name }) => `/proc/${pid}/task/${name}`);
    // A thread may have ended meanwhile.
    return threads.some((thread) => exists(thread) && Deno.readTextFileSync(`${thread}/wchan`).endsWith("pipe_read"));
  });
}

/**
 * Commands that run until a signal, the line that each prints on standard error when it has started, and its exit
 * status.
 */
const SUBCOMMANDS: readonly {
  args: (directory: string) => string[];
  says?: RegExp;
  status: [term: number, int: number];
}[] = [
  { args: (directory) => ["pub", directory], status: [143, 130] },
  { args: (directory) => ["pub", "-l", directory], status: [143, 130] },
  { args: (directory) => ["sub", "-m", "-v", directory], says: /subscribed/, status: [143, 130] },
  { args: (directory) => ["hub", "-l", "0", directory], says: /listening/, status: [0, 130] },
  { args: (directory) => ["serve9p", "-l", `unix:${directory}/s`, directory], says: /listening/, status: [0, 130] },
  { args: (directory) => ["work", "-g", "g", directory, "--", "true"], says: /working/, status: [0, 130] },
  { args: (directory) => ["link", directory, `${directory}/to`], says: /copying/, status: [0, 130] },
];

for (const { args, says, status } of SUBCOMMANDS) {
  Deno.test(`ollie ${args("DIR").join(" ")} ends on SIGTERM and SIGINT when it is process 1`, async () => {
    for (const [i, signal] of (["SIGTERM", "SIGINT"] as const).entries()) {
      using directory = temporaryDirectory();
      await using running = new Running([...AS_PID_1, ...OLLIE, ...args(directory.path)]);
      const pid = await findChild(running.pid);
      if (says === undefined) await readsInput(pid);
      else for (let line = ""; !says.test(line);) line = await running.stderr.next() ?? assert.fail("it has ended");
      Deno.kill(pid, signal);
      assert.equal((await running.status).code, status[i], signal);
    }
  });
}

Deno.test("ollie work collects the orphans of its commands when it is process 1", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (let i = 0; i < 10; i++) await bus.publish("status", `${i % 2}`);
  const script = "(sleep 0.01 &); exit $(cat)";
  const args = ["work", "-g", "g", "-j", "3", "--retries", "0", directory.path, "--", "sh", "-c", script];
  await using running = new Running([...AS_PID_1, ...OLLIE, ...args]);
  const pid = await findChild(running.pid);
  await until("the end of the jobs", async () => {
    const [group] = await bus.groups.list();
    return group?.done === 5 && group.jobs.dead === 5;
  });
  // The one child that stays kills the commands if the worker vanishes.
  const children = `/proc/${pid}/task/${pid}/children`;
  await until("the end of the orphans", () => /^\d+ $/.test(Deno.readTextFileSync(children)));
});

Deno.test("ollie 9p read event ends on SIGTERM and SIGINT when it is process 1", async () => {
  using directory = temporaryDirectory();
  const { running: server, address } = await startServer("-l", `unix:${directory.path}/s`, "--debug");
  await using _ = server;
  for (const [signal, status] of [["SIGTERM", 143], ["SIGINT", 130]] as const) {
    await using running = new Running([...AS_PID_1, ...OLLIE, "9p", "-a", address, "read", "event"]);
    for (let line = ""; !line.includes("Tread");) line = await server.stderr.next() ?? assert.fail("it has ended");
    Deno.kill(await findChild(running.pid), signal);
    assert.equal((await running.status).code, status, signal);
  }
});
