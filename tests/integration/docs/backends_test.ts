/** The examples of docs/guides/history.md, on every kind of bus that the page names. */
import assert from "node:assert/strict";
import { startHub } from "../../servers/hub/running_hub.ts";
import { shell, startServer } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";
import { TestRedis } from "../backends/redis/redis_server.ts";
import { parseExamples } from "../../support/page.ts";

const [{ code: EXAMPLES }] = parseExamples("docs/guides/history.md");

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
async function outputs(bus: string, directory: string): Promise<Record<string, string>> {
  const printed: Record<string, string> = {};
  for (const example of EXAMPLES.trim().split("\n")) {
    const copy = `${directory}/copy`;
    const command = example.replaceAll("/tmp/b", copy).replaceAll("~", directory).replaceAll("/tmp/a", bus);
    // The last example copies the bus.
    const { code, stdout, stderr } = await shell(
      example.includes("/tmp/b") ? `${command} && ollie topics ${copy}` : command,
    );
    assert.deepEqual([code, stderr], [0, ""], command);
    printed[example] = stdout.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, "TIME");
  }
  return printed;
}

let printed: Promise<Record<string, string>> | undefined;

/** Returns what the examples print on a directory. */
function expected(): Promise<Record<string, string>> {
  return printed ??= (async () => {
    using directory = temporaryDirectory();
    return await outputs(await createBus(directory.path), directory.path);
  })();
}

Deno.test("each example prints events or topics", async () => {
  const outputs = Object.values(await expected());
  assert.equal(outputs.length, 6);
  assert(outputs.every((output) => output !== ""));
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
