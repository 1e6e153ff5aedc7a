/** Examples of the README and docs/ that need more than `pages_test.ts` has: events, a handler or a browser. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { startHub } from "../../servers/hub/running_hub.ts";
import { until } from "../../support/deadline.ts";
import { shell, startServer } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { readExamples } from "./examples.ts";

Deno.test("the commands of docs/guides/history.md print what the page says", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/a`;
  await shell(`for n in 1 2; do ollie pub -d $n ${bus} number; done; ollie pub -d red ${bus} color`);
  const examples = readExamples("docs/guides/history.md", "# The state now, and the past\n", "sh").map((code) =>
    code.replaceAll(/\/tmp\/|~\//g, `${directory.path}/`)
  );
  const [questions, before] = examples;
  const { stdout, stderr } = await shell(questions);
  assert.equal(stderr, "");
  const all = "number 1\nnumber 2\ncolor red\n";
  const topics = /color\t1\t\S+\t3\nnumber\t2\t\S+\t2\n$/;
  assert.equal(stdout.replace(topics, ""), `number 2\ncolor red\n${all}${all}${all}`);
  assert.match(stdout, topics);
  assert.equal((await shell(`ollie events -f text ${directory.path}/b`)).stdout, all);
  assert.equal((await shell(before)).stdout, "number 1\nnumber 2\n");
});

Deno.test("the loop in docs/reference/http.md handles each order once, though it is stopped and restarted", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new DirectoryBus(path);
  await using hub = await startHub(path);
  const [loop] = readExamples("docs/reference/http.md", "\n### Long polling\n", "sh");
  // The test's loop exits after a second without an order, not after half a minute.
  const script = `hub=http://127.0.0.1:${hub.port}\n${loop.replace("wait=30", "wait=1")}`
    .replace("; do\n", '; do\n  [ -n "$order" ] || break\n');
  const handled: number[] = [];
  for (const orders of [[1, 2, 3], [4, 5]]) {
    for (const n of orders) await bus.publish(`order.${n}`, `${n}`);
    const { stdout } = await shell(script, { cwd: directory.path });
    handled.push(...stdout.trim().split("\n").map((line) => JSON.parse(line).payload));
  }
  assert.deepEqual(handled, [1, 2, 3, 4, 5]);
});

for (const heading of ["### Long polling", "## The state of a topic", "## Work groups"]) {
  Deno.test(`the curl of "${heading}" in docs/reference/http.md gives up on a silent connection`, async () => {
    using directory = temporaryDirectory();
    using silent = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    const [commands] = readExamples("docs/reference/http.md", `\n${heading}\n`, "sh");
    const [waitSeconds, maxSeconds] = [/wait=(\d+)/, / -m (\d+)/].map((pattern) => Number(pattern.exec(commands)?.[1]));
    assert(maxSeconds > waitSeconds, "curl needs a timeout that is longer than the hub's wait");
    const script = `hub=http://127.0.0.1:${silent.addr.port}\n${commands.replace(/ -m \d+/, " -m 1")}`;
    assert.match((await shell(script, { cwd: directory.path })).stderr, /curl: \(28\)/);
  });
}

Deno.test("the commands for tokens in docs/reference/access.md make, list and revoke them", async () => {
  using directory = temporaryDirectory();
  const [commands] = readExamples("docs/reference/access.md", "\n## Tokens\n", "sh");
  const { code, stdout, stderr } = await shell(`set -e\n${commands}`, { cwd: directory.path });
  assert.deepEqual([code, stderr], [0, ""]);
  assert.match(stdout, /^([\w-]{32}\n){2}\S+\talice\tall\tnever\n\S+\tlamp\tpub=light\.> sub=light\.>\t\S+\n$/);
  assert.match(Deno.readTextFileSync(`${directory.path}/tokens`), /^#.*\nsha256:\S+ alice all\n$/);
});

Deno.test("the trace of docs/reference/http.md reaches a subscriber from a shell and from curl", async () => {
  using directory = temporaryDirectory();
  await using hub = await startHub(directory.path);
  const [commands] = readExamples("docs/reference/http.md", "\n### Tracing\n", "sh");
  const script = `hub=http://127.0.0.1:${hub.port}\n${commands.replaceAll("127.0.0.1:8080", `127.0.0.1:${hub.port}`)}`;
  const { stdout } = await shell(script);
  const trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
  assert.match(stdout, new RegExp(`${trace} red\n${trace} green\n$`));
});

Deno.test("the commands of docs/reference/http.md list a reminder, and cancel it by its key", async () => {
  using directory = temporaryDirectory();
  await using hub = await startHub(directory.path);
  const [commands] = readExamples("docs/reference/http.md", "\n### Delayed and recurring events\n", "sh");
  const { stdout } = await shell(`hub=http://127.0.0.1:${hub.port}\n${commands}curl $hub/later`);
  assert.match(stdout, /\[\{.*"topic":"order.overdue:7".*\}\]\s*\[\]\s*$/);
});

Deno.test("the loop with ollie 9p in docs/reference/9p.md works off jobs, and retries one that fails", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`, `${directory.path}/bus`);
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  const [, loop] = readExamples("docs/reference/9p.md", "\n## Work groups\n", "sh");
  const handler = `${directory.path}/resize.sh`;
  // The command fails at its first job.
  Deno.writeTextFileSync(handler, '#!/bin/sh\necho "$1" >> handled; [ "$(wc -l < handled)" -gt 1 ]\n', { mode: 0o755 });
  const ended = shell(loop, { cwd: directory.path, env: { OLLIE_9P: address } });
  await until("the group", async () => (await bus.groups.list()).length === 1);
  for (const topic of ["image.a", "text", "image.b"]) await bus.publish(topic, `about ${topic}`);
  await until("the jobs", async () => (await bus.groups.list())[0].done === 2);
  await running[Symbol.asyncDispose]();
  await ended;
  assert.deepEqual(Deno.readTextFileSync(`${directory.path}/handled`).split("\n").sort(), [
    "",
    "about image.a",
    "about image.a",
    "about image.b",
  ]);
});
