/** `deno task demo`: the commands that it suggests work, and it leaves no process or file, however it ends. */
import assert from "node:assert/strict";
import { openBus } from "../../mod.ts";
import { startInvoices } from "../../tools/demo/invoices.ts";
import { findComments } from "../support/comments.ts";
import { until } from "../support/deadline.ts";
import { shell } from "../support/ollie.ts";
import { exists, temporaryDirectory } from "../support/temporary.ts";
import { DEMO, startDemo, TASK } from "../tools/running_demo.ts";

Deno.test("each command that the demo suggests works from any directory", async () => {
  await using demo = await startDemo();
  assert.equal(demo.commands.length, 5);
  assert.deepEqual(demo.output.split("\n").flatMap(findComments), []);
  const [sessions, chat, orders, groups, said] = await paste(demo.commands);
  assert.match(sessions, /^session\.\w+\.state (planning|working|idle)\n$/);
  assert.match(chat, /^message\.sent:conv-\d+ .+\n$/);
  assert.match(JSON.parse(orders).topic, /^(order\.(created|shipped))$/);
  assert.match(groups, /^invoices\t4\t.*\t4 at once\t"[^\t]+"\n$/);
  assert.equal(said, "");
  await using bus = await openBus(`${demo.directory}/bus`);
  for await (const { payload } of bus.subscribe("message.sent:conv-123", { from: "start" })) {
    if (new TextDecoder().decode(payload) === "hello\n") break;
  }
  assert.match(await (await fetch(demo.url)).text(), /<title>.*Ollie/);
});

Deno.test("the first jobs of the demo's group are done, retried and dead, each with its output", async () => {
  await using bus = await openBus("mem:");
  await startInvoices(bus, 0);
  const ids: string[] = [];
  for (const order of ["o-1", "o-2", "o-3"]) ids.push((await bus.publish("payment.settled", order)).id);
  await until("the end of the jobs", async () => (await bus.jobs.jobs("invoices", ["done", "dead"])).length === 3);
  const jobs = await Promise.all(ids.map((id) => bus.jobs.job("invoices", id)));
  const replies = jobs.map((job) => job?.attempts.map(({ status, output }) => `${status} ${/^\d+/m.exec(output)}`));
  assert.deepEqual(replies, [["done 250"], ["failed 421", "done 250"], ["failed 550"]]);
});

/**
 * Pastes commands into shells in other directories. A command that waits for events exits when its output is closed.
 */
function paste(commands: readonly string[]): Promise<string[]> {
  return Promise.all(commands.map(async (command) => {
    const { stdout, stderr } = await shell(`cd /; ${command} | head -n 1`);
    assert.equal(stderr, "");
    return stdout;
  }));
}

for (const [signal, status] of [["SIGTERM", 0], ["SIGHUP", 0], ["SIGINT", 130]] as const) {
  Deno.test(`after ${signal}, the demo ends its processes, and then itself with ${status}`, async () => {
    await using demo = await startDemo();
    assert.equal(demo.pids().length, 3);
    demo.running.signal(signal);
    assert.equal((await demo.running.status).code, status);
    await demo.gone();
    assert.deepEqual(await demo.running.stderr.rest(), []);
  });
}

/** Whether a process of the demo is a server. The other one is the keeper, which cleans up if the demo is killed. */
function isServer(pid: number): boolean {
  return Deno.readTextFileSync(`/proc/${pid}/cmdline`).includes("\0--listen\0");
}

Deno.test("the demo removes all of its files, even if another signal comes meanwhile", async () => {
  await using demo = await startDemo();
  const servers = demo.pids().filter(isServer);
  assert.equal(servers.length, 2);
  demo.running.signal("SIGHUP");
  // Without a pause, since the demo takes milliseconds from here to its exit.
  while (servers.some((pid) => exists(`/proc/${pid}`)));
  demo.running.signal("SIGTERM");
  await demo.gone();
});

Deno.test("the demo removes all of its files, even if its keeper was killed", async () => {
  await using demo = await startDemo();
  const [keeper] = demo.pids().filter((pid) => !isServer(pid));
  Deno.kill(keeper, "SIGKILL");
  await until("the end of the keeper", () => !exists(`/proc/${keeper}`));
  demo.running.signal("SIGTERM");
  assert.equal((await demo.running.status).code, 0);
});

Deno.test("a demo that is killed leaves no process and no file", async () => {
  await using demo = await startDemo();
  demo.running.signal("SIGKILL");
  await demo.gone();
});

Deno.test("the demo treats a Ctrl-C that a task runner forwards as one signal", async () => {
  await using demo = await startDemo();
  demo.running.signal("SIGINT");
  demo.running.signal("SIGINT");
  assert.equal((await demo.running.status).code, 130);
  await demo.gone();
});

Deno.test("the demo exits when its task runner is killed", async () => {
  await using demo = await startDemo(TASK);
  demo.running.signal("SIGKILL");
  await demo.gone();
});

Deno.test("the demo reports a server that exits by itself, and exits", async () => {
  await using demo = await startDemo();
  const [hub] = demo.pids().filter((pid) => Deno.readTextFileSync(`/proc/${pid}/cmdline`).includes("\0hub\0"));
  Deno.kill(hub, "SIGKILL");
  assert.equal((await demo.running.status).code, 1);
  await demo.gone();
  assert.deepEqual(await demo.running.stderr.rest(), ["demo: ollie hub exited by itself (SIGKILL)"]);
});

Deno.test("two demos do not disturb each other", async () => {
  using directory = temporaryDirectory();
  const temporary = `${directory.path}/it's full`;
  Deno.mkdirSync(temporary);
  await using first = await startDemo();
  await using second = await startDemo(["env", `TMPDIR=${temporary}`, ...DEMO]);
  assert.equal(second.directory.slice(0, temporary.length), temporary);
  assert.notEqual(first.url, second.url);
  const answers = await paste(second.commands);
  assert.deepEqual(answers.map((answer) => answer.slice(0, 7)), ["session", "message", '{"id":"', "invoice", ""]);
});

Deno.test("a demo that cannot start reports the reason and leaves nothing", async () => {
  using directory = temporaryDirectory();
  const [program, ...args] = DEMO;
  const broken = `${directory.path}/ollie`;
  Deno.writeTextFileSync(broken, '#!/bin/sh\necho "out of order: $*" >&2; exit 1\n', { mode: 0o700 });
  const { code, stderr } = await new Deno.Command(program, { args, env: { OLLIE: broken } }).output();
  const [, stage] =
    /^demo: out of order: serve9p --listen unix:(\S+)\/9p \S+\n$/.exec(new TextDecoder().decode(stderr)) ?? [];
  assert.equal(code, 1);
  assert.notEqual(stage, undefined);
  assert(!exists(stage));
});

Deno.test("the README's first run of the demo says that it is downloading, and lists no download", async () => {
  using cache = temporaryDirectory();
  const [, words] = /^npx -y deno@\S+ (.+demo\S+)$/m.exec(Deno.readTextFileSync("README.md")) ?? assert.fail();
  await using demo = await startDemo(["env", `DENO_DIR=${cache.path}`, Deno.execPath(), ...words.split(" ")]);
  demo.running.signal("SIGTERM");
  assert.deepEqual(await demo.running.stderr.rest(), ["Downloading packages, only for this first run."]);
});
