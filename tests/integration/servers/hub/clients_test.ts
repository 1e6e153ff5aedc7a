/**
 * Other clients of the hub, from npm: `ws`, the WebSocket of Node and of Bun, `eventsource`. Also the hub itself in
 * Node behind `ws`, and in Bun.
 */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { AGREEMENT, OFFER } from "../../../../lib/protocols/hub/agreement.ts";
import { DirectoryBus, HubBus } from "../../../../lib/backends/mod.ts";
import { BareServer } from "../../../servers/hub/bare_server.ts";
import { MISSED_PAYLOAD, serveCutStream } from "../../../servers/hub/cut_stream.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { type Heard, RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { RestartedHub } from "../../../servers/hub/running_hub.ts";
import { Running } from "../../../support/ollie.ts";
import { takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { bun, installEventSource3, modules, node } from "../../runtimes.ts";

/** Starts one of the programs in `clients/`. */
function start(runtime: string, program: string, ...args: readonly string[]): Running {
  const path = fileURLToPath(new URL(`clients/${program}`, import.meta.url));
  return new Running(["env", `NODE_PATH=${modules}`, runtime, path, ...args]);
}

/** Programs that follow a topic and publish the lines of their input. */
const CLIENTS = [
  ["npm ws in Node", node, "ws_client.cjs"],
  ["the WebSocket of Node", node, "web_client.mjs"],
  ["the WebSocket of Bun", bun, "web_client.mjs"],
  ["npm ws in Bun", bun, "ws_client.cjs"],
] as const;

Deno.test("a bus publishes and subscribes at a bare server on npm ws, which selects the first subprotocol", async () => {
  await using server = start(node, "bare_server.cjs");
  const url = `ws://127.0.0.1:${await server.stdout.next()}/`;
  await using bus = new HubBus(url);
  await using events = bus.subscribe(["color", "room:Living%20Room"]);
  await events.ready;
  await bus.publish("room:Living%20Room", "on");
  await using spoke = start(node, "echo.mjs", url);
  assert.equal(await spoke.stdout.next(), "red");
  assert.deepEqual(await takeTexts(events, 2), ["on", "red"]);
  assert.deepEqual(await server.stdout.take(2), [
    '{"type":"room","id":"Living Room","payload":"on"}',
    '{"type":"color","id":"","payload":"red"}',
  ]);
});

for (const [name, runtime] of [["Node", node], ["Bun", bun]] as const) {
  Deno.test(`a Spoke in ${name} works at a bare server that selects no subprotocol`, async () => {
    await using server = new BareServer();
    await using spoke = start(runtime, "echo.mjs", server.url);
    assert.equal(await spoke.stdout.next(), "red");
    assert.equal((await spoke.status).code, 0);
  });

  Deno.test(`a Spoke in ${name} handles the jobs of a work group`, async () => {
    using directory = temporaryDirectory();
    await using hub = await HubProcess.start(directory.path);
    await using bus = new DirectoryBus(directory.path);
    await using worker = start(runtime, "worker.mjs", `ws://127.0.0.1:${hub.port}/`, "g", "image.*");
    assert.equal(await worker.stdout.next(), "ready");
    for (const payload of ["1", "last"]) await bus.publish("image.new", payload);
    for (const line of ["image.new 1 1", "image.new 1 last", "closed"]) {
      assert.equal(await worker.stdout.next(), line);
    }
    assert.equal((await bus.groups.list())[0].done, 2);
  });
}

for (const [name, runtime, program] of CLIENTS) {
  Deno.test(`${name} follows a topic, publishes, and learns the close code when the hub stops`, async () => {
    using directory = temporaryDirectory();
    await using hub = await HubProcess.start(directory.path);
    const url = `ws://127.0.0.1:${hub.port}/`;
    await using plain = start(runtime, program, url, "color");
    await using batch = start(runtime, program, url, "color", "basic", "ollie.v1");
    await using leaving = start(runtime, program, url, "color");
    assert.match(await plain.stderr.next() ?? "", /^protocol ?$/);
    assert.equal(await batch.stderr.next(), "protocol ollie.v1");
    const pong = '{"type":"__pong","id":"","payload":null}';
    for (const client of [plain, batch, leaving]) assert.equal(await client.stdout.next(), pong);
    await batch.write(`${OFFER}\n`);
    assert.equal(await batch.stdout.next(), AGREEMENT);

    await plain.write('{"type":"color","payload":"é \u{1f534}\\n"}\n{"type":"number","payload":1}\n');
    const event = '{"type":"color","id":"","payload":"é \u{1f534}\\n"}';
    for (const client of [plain, batch, leaving]) assert.equal(await client.stdout.next(), event);
    await plain.write("nonsense\n");
    assert.match(await plain.stdout.next() ?? "", /^\{"type":"__error",.*this is not JSON/);

    // Larger than a socket accepts at once, and many events at once.
    await using bus = new DirectoryBus(directory.path);
    const payloads = ["x".repeat(300_000), ...Array.from({ length: 500 }, (_, i) => `number ${i}`)];
    for (const payload of payloads) await bus.publish("color", payload);
    for (const client of [plain, batch]) {
      for (const payload of payloads) assert.equal(JSON.parse(await client.stdout.next() ?? "").payload, payload);
    }

    await leaving.closeInput();
    await hub.untilMetric("sockets", 2);
    hub.running.signal("SIGTERM");
    for (const client of [plain, batch]) assert.match(await client.stdout.next() ?? "", /^closed 1001 /);
    assert.equal((await hub.running.status).code, 0);
  });
}

Deno.test("npm eventsource resumes after a kill of the hub and misses no event", async () => {
  using directory = temporaryDirectory();
  await using hub = await RestartedHub.start(directory.path);
  await using bus = new DirectoryBus(directory.path);
  await using source = start(node, "event_source.cjs", hub.url.replace("ws:", "http:") + "sub/color");
  assert.equal(await source.stdout.next(), "open");
  const heard = async () => JSON.parse(await source.stdout.next() ?? "").payload;
  for (let round = 0; round < 3; round++) {
    await bus.publish("color", `${round} while it runs`);
    assert.equal(await heard(), `${round} while it runs`);
    await hub.kill();
    await bus.publish("color", `${round} while it is away`);
    await hub.restart();
    assert.equal(await source.stdout.next(), "open");
    assert.equal(await heard(), `${round} while it is away`);
  }
});

for (const version of [3, 5]) {
  Deno.test(`npm eventsource ${version} misses no event when its stream is cut before the first one`, async () => {
    using directory = temporaryDirectory();
    await using hub = await HubProcess.start(directory.path);
    await using proxy = serveCutStream(hub.url);
    const library = version === 3 ? installEventSource3() : "eventsource";
    await using source = start(node, "event_source.cjs", `http://127.0.0.1:${proxy.addr.port}/sub/color`, library);
    assert.deepEqual(await source.stdout.take(2), ["open", "open"]);
    assert.equal(JSON.parse(await source.stdout.next() ?? "").payload, MISSED_PAYLOAD);
  });
}

Deno.test("npm eventsource learns that it may have missed events when a hub without stored events was killed", async () => {
  await using hub = await RestartedHub.start("mem:");
  const url = hub.url.replace("ws:", "http:");
  await using source = start(node, "event_source.cjs", `${url}sub/color`);
  assert.equal(await source.stdout.next(), "open");
  const post = async (body: string) => {
    await (await fetch(`${url}pub/color`, { method: "POST", body })).text();
    return JSON.parse(await source.stdout.next() ?? "").payload;
  };
  assert.equal(await post("red"), "red");
  await hub.kill();
  await hub.restart();
  assert.equal(await source.stdout.next(), "open");
  assert.match(await source.stdout.next() ?? "", /^missed .*events may have been missed/);
  assert.equal(await post("blue"), "blue");
});

for (
  const [name, runtime, program] of [["Node, behind npm ws", node, "ws_server.cjs"], ["Bun", bun, "bun_server.ts"]]
) {
  Deno.test(`the hub runs in ${name}, on sockets and a MessagePort, and closes a client that does not read`, async () => {
    await using server = start(runtime, program);
    // Either answer may come first.
    const lines = await server.stdout.take(2);
    const port = Number(lines.find((line) => /^\d+$/.test(line ?? "")));
    assert(lines.includes('{"type":"port","id":"","payload":"é"}'), lines.join(" | "));
    using plain = await RawWebSocket.connect(port);
    using batch = await RawWebSocket.connect(port);
    await batch.agree();
    using sleeper = await RawWebSocket.connect(port);
    for (const peer of [plain, batch, sleeper]) await peer.subscribe("n", ">");

    // As text frames and as binary ones.
    await plain.send({ opcode: 1, payload: '{"type":"n","payload":"é"}' }, {
      opcode: 2,
      payload: '{"type":"n","payload":1}',
    });
    await plain.send({ opcode: 1, payload: "nonsense" }, { opcode: 2, payload: Uint8Array.of(0xff) });
    const answers: Heard[] = await plain.take(4);
    assert.deepEqual(answers.map(({ type }) => type).sort(), ["__error", "__error", "n", "n"]);
    const had: unknown[] = [];
    while (had.length < 2) had.push(...(await batch.text()).split("\n").map((line) => JSON.parse(line).payload));
    assert.deepEqual(had, ["é", 1]);

    // Publish as fast as the reading clients receive, until the hub has closed the other one.
    const payload = "x".repeat(50_000);
    const count = 1000;
    for (let i = 0; i < count; i++) {
      await plain.say({ type: "n", payload: `${i} ${payload}` });
      assert((await plain.hear()).payload.startsWith(`${i} `));
      assert(JSON.parse(await batch.text()).payload.startsWith(`${i} `));
    }
    // After some seconds, Bun and ws disconnect a client that does not read. It gets no close frame then, so the test
    // checks the hub's counter below.
    assert([1013, undefined].includes((await sleeper.ending())?.code));
    await server.closeInput();
    assert.equal((await plain.ending())?.code, 1001);
    // Terminate the clients, since `ws` would wait half a minute for their close frames.
    for (const peer of [plain, batch, sleeper]) peer[Symbol.dispose]();
    const stats = JSON.parse(await server.stdout.next() ?? "");
    assert.deepEqual(
      [stats.connections, stats.slowConsumers, stats.errors, stats.published, stats.queuedBytes],
      [0, 1, 2, count + 3, 0],
    );
    assert.equal((await server.status).code, 0);
  });
}
