/** The commands of docs/command-line.md that read stored events, on each kind of bus that stores them. */
import assert from "node:assert/strict";
import { startHub } from "../../servers/hub/running_hub.ts";
import { shell, startServer } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";
import { TestRedis } from "../backends/redis/redis_server.ts";
import { readExamples } from "./examples.ts";

const PAGE = "docs/command-line.md";
const [READS] = readExamples(PAGE, "\n## Read stored events\n", "sh");
const [COPY] = readExamples(PAGE, "\n## Copy events to another bus\n", "sh");
const [RESUME] = readExamples(PAGE, "\n## Cursors\n", "sh");

/** Each line of these is a command. The cursor comes last, since its commands also publish. */
const EXAMPLES = `${READS}${COPY}${RESUME}`.trim().split("\n");

/** Creates a new directory with a bus that has some events. */
async function createBus(directory: string): Promise<string> {
  const path = `${directory}/bus`;
  await publish(path);
  return path;
}

async function publish(bus: string): Promise<void> {
  const { stderr } = await shell(`printf '%s\\n' \\
    '{"topic":"color","payload":"red"}' '{"topic":"color","payload":"blue"}' '{"topic":"light.a","payload":{"on":true}}' |
    ollie pub --json ${bus}`);
  assert.equal(stderr, "");
}

/** Runs each example on a bus, in order. Returns what they print, without the times. */
async function outputs(bus: string, directory: string): Promise<string[]> {
  const printed: string[] = [];
  for (const example of EXAMPLES) {
    const script = example.includes("~/copy") ? `${example} && ollie topics ~/copy` : example;
    const command = script.replaceAll("~/bus", bus).replaceAll("~", directory);
    const { code, stdout, stderr } = await shell(command);
    assert.deepEqual([code, stderr], [0, ""], command);
    printed.push(stdout.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, "TIME"));
  }
  return printed;
}

let printed: Promise<string[]> | undefined;

/** Returns what the examples print on a directory. */
function expected(): Promise<string[]> {
  return printed ??= (async () => {
    using directory = temporaryDirectory();
    return await outputs(await createBus(directory.path), directory.path);
  })();
}

Deno.test("the examples print what the page says on a directory", async () => {
  const light = 'light.a {"on":true}\n';
  const all = `color red\ncolor blue\n${light}`;
  const topics = "color\t2\tTIME\t7\nlight.a\t1\tTIME\t11\n";
  assert.deepEqual(await expected(), [
    "color red\ncolor blue\n",
    `color blue\n${light}`,
    all,
    all,
    topics,
    topics,
    "",
    "order.placed:7 book\n",
    "",
    "order.placed:8 lamp\n",
  ]);
});

Deno.test("the examples print the same on a 9P server", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer(
    "--listen",
    `unix:${directory.path}/socket`,
    await createBus(directory.path),
  );
  await using _server = running;
  assert.deepEqual(await outputs(address, directory.path), await expected());
});

Deno.test("the examples print the same on a hub", async () => {
  using directory = temporaryDirectory();
  await using hub = await startHub(await createBus(directory.path));
  assert.deepEqual(await outputs(hub.url, directory.path), await expected());
});

Deno.test("the examples print the same on a stream of NATS", async () => {
  using directory = temporaryDirectory();
  await using server = await NatsServer.start({ jetStream: true });
  await server.administer(({ streams }) => streams.add({ name: "EVENTS", subjects: ["ollie.>"] }));
  await publish(server.url());
  assert.deepEqual(await outputs(`${server.url()}`, directory.path), await expected());
});

Deno.test("the examples print the same on a stream of Redis", async () => {
  using directory = temporaryDirectory();
  await using server = await TestRedis.start();
  await publish(server.url());
  assert.deepEqual(await outputs(server.url(), directory.path), await expected());
});
