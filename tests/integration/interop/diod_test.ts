/** `diodcat` and `diodls`, which speak only 9P2000.L. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { serveNinep } from "../../../lib/servers/ninep/mod.ts";
import { until } from "../../support/deadline.ts";
import { Running } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Serves a new directory. Debian has the programs in /usr/sbin, which only root has in its PATH. */
async function serve() {
  const stack = new AsyncDisposableStack();
  const bus = stack.use(new DirectoryBus(stack.use(temporaryDirectory()).path));
  const { addresses: [address] } = stack.use(await serveNinep(bus, { listen: "tcp:127.0.0.1:0" }));
  const command = (
    program: string,
    ...args: string[]
  ) => [`/usr/sbin/${program}`, "-s", address.replace("tcp:", ""), ...args];
  const run = async (program: string, ...words: string[]) => {
    const [path, ...args] = command(program, "-t", "30", ...words);
    const { stdout, stderr } = await new Deno.Command(path, { args }).output();
    return [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes)).join("");
  };
  return { bus, command, run, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

Deno.test("diodcat prints each event when it is published", async () => {
  await using served = await serve();
  await using cat = new Running(served.command("diodcat", "event"));
  await until("the subscription", async () => (await served.run("diodcat", "stats")).includes("subscriptions 1\n"));
  for (const color of ["red", "green"]) {
    await served.bus.publish("color", color);
    assert.deepEqual(await cat.stdout.take(1), [`color ${color}`]);
  }
});

Deno.test("diodcat prints a payload that is longer than a message", async () => {
  await using served = await serve();
  const payload = "0123456789".repeat(20_000);
  await served.bus.publish("long", payload);
  assert.equal(await served.run("diodcat", "-a", "/", "topics/long"), payload);
});

Deno.test("diodcat reports why it cannot read a file", async () => {
  await using served = await serve();
  assert.match(await served.run("diodcat", "pub"), /open pub: Permission denied\n$/);
  assert.match(await served.run("diodcat", "topics/none"), /open topics\/none: No such file or directory\n$/);
  assert.match(await served.run("diodcat", "topics"), /read topics: Is a directory\n$/);
});

Deno.test("diodls lists the files", async () => {
  await using served = await serve();
  assert.equal(
    await served.run("diodls"),
    "event\nevent.json\npub\npub.json\nstats\nid\ntopics\nlog\nwork\nerror\ncapabilities\n",
  );
});

Deno.test("diodls -l lists a directory that is longer than a message", async () => {
  await using served = await serve();
  const topics = Array.from({ length: 30 }, (_, i) => `topic.${10 + i}`);
  for (const topic of topics) await served.bus.publish(topic, "four");
  const lines = (await served.run("diodls", "-l", "-m", "256", "topics")).trimEnd().split("\n");
  assert.deepEqual(
    lines.map((line) => line.replace(/^(\S+) +1 \S+ \S+ +(\d+) .* /, "$1 $2 ")).sort(),
    topics.map((topic) => `-r--r--r--. 4 ${topic}`),
  );
});
