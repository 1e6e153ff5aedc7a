/** Each line of JSON is valid for strict parsers, and no byte of a payload changes in silence. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/mod.ts";
import { RefusedEventError } from "../../mod.ts";
import { RawWebSocket } from "../servers/hub/raw_websocket.ts";
import { ollie, Running, shell, succeed } from "../support/ollie.ts";
import { temporaryDirectory } from "../support/temporary.ts";
import { parsePort, startServers } from "../support/all_servers.ts";

const HALF = String.raw`{"t":"\ud83d"}`;

const PAYLOADS = [
  HALF,
  String.raw`"\uDE00"`,
  String.raw`{"\ud83d\ud83d\ude00":"\\ud83d"}`,
  String.raw`["\ud83d\ude00","\\ud83d"]`,
  `${'{"a":'.repeat(100)}1${"}".repeat(100)}`,
  `${'{"a":'.repeat(127)}1${"}".repeat(127)}`,
  `${"[".repeat(400)}${"]".repeat(400)}`,
  '{"n":1e999,"n":1}',
  "9".repeat(5000),
  "12345678901234567890",
  '\ufeff{"a":1}',
];

/** Has the limits of Go and serde_json, and encodes each string as UTF-8. */
const STRICT_PARSER = `
import json, math, sys
def finite(text):
    assert math.isfinite(float(text)), text
def depth(value):
    parts = list(value.values()) if isinstance(value, dict) else value if isinstance(value, list) else None
    return 0 if parts is None else 1 + max(map(depth, parts), default=0)
for line in sys.stdin.buffer:
    value = json.loads(line.decode(), parse_float=finite, parse_int=finite)
    json.dumps(value, ensure_ascii=False).encode()
    assert depth(value) < 128
`;

async function assertStrict(lines: string, count: number): Promise<void> {
  const script = 'input=$(cat); python3 -c "$PARSER" <<< "$input" && jq -s length <<< "$input"';
  const { stdout, stderr } = await shell(script, { stdin: lines, env: { PARSER: STRICT_PARSER } });
  assert.deepEqual({ stdout, stderr }, { stdout: `${count}\n`, stderr: "" });
}

async function publishPayloads(path: string, topic = "t"): Promise<void> {
  await using bus = new DirectoryBus(path);
  for (const payload of PAYLOADS) await bus.publish(topic, payload);
}

async function readPayloads(address: string): Promise<string[]> {
  const { bytes } = await ollie(["events", "-0", "-f", "raw", address]);
  return new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes).split("\0").slice(0, -1);
}

Deno.test("ollie events -f json has the exact bytes when a payload has half of a surrogate pair", async () => {
  using directory = temporaryDirectory();
  await succeed("pub", "-d", HALF, directory.path, "t");
  const { stdout } = await shell(
    `ollie events -f json ${directory.path} | jq -r '.payload.t, (.payload_base64 | @base64d)'`,
  );
  assert.equal(stdout, `\ufffd\n${HALF}\n`);
});

Deno.test("each interface writes strict JSON with the exact bytes when payloads are not strict", async (test) => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/a`;
  await publishPayloads(bus);
  await using servers = await startServers(bus);
  const { hub, ninep, ntfy } = servers;
  const ws = hub.replace("http", "ws");
  const commands = {
    "events": `ollie events -f json ${bus}`,
    "events through a hub": `ollie events -f json ${ws}`,
    "events through 9P": `ollie events -f json ${ninep}`,
    "event.json": `echo 'replay=all until=now' | ollie 9p -a ${ninep} rdwrs event.json`,
    "NDJSON": `curl -s '${hub}/sub/t?format=ndjson&replay=all&until=now'`,
  };
  for (const [index, [name, command]] of Object.entries(commands).entries()) {
    await test.step(name, async () => {
      const { stdout } = await shell(command);
      await assertStrict(stdout, PAYLOADS.length);
      const copy = `${directory.path}/copy${index}`;
      assert.equal((await ollie(["pub", "--json", copy], { stdin: stdout })).stderr, "");
      assert.deepEqual(await readPayloads(copy), PAYLOADS);
    });
  }
  const others = {
    "Server-Sent Events": `curl -s '${hub}/sub/t?replay=all&until=now' | sed -n '/^event: /,/^$/d; s/^data: //p'`,
    "CloudEvents": `curl -s '${hub}/sub/t?format=cloudevents&replay=all&until=now'`,
    "ntfy": `curl -s '${ntfy}/t/json?poll=1'`,
  };
  for (const [name, command] of Object.entries(others)) {
    await test.step(name, async () => await assertStrict((await shell(command)).stdout, PAYLOADS.length));
  }
  await test.step("WebSocket", async () => {
    using client = await RawWebSocket.connect(parsePort(hub));
    await client.say({ type: "__subscribe", payload: { topic: "\ud83d" }, ref: "\ud83d" });
    const frames = [await client.text()];
    await client.subscribe("live");
    await publishPayloads(bus, "live");
    for (const _ of PAYLOADS) frames.push(await client.text());
    await assertStrict(frames.join("\n"), frames.length);
  });
});

Deno.test("ollie link keeps the bytes when it copies such payloads to a hub", async () => {
  using directory = temporaryDirectory();
  const [from, to] = [`${directory.path}/a`, `${directory.path}/b`];
  await using servers = await startServers(to);
  await using copies = await Running.sub("-m", "-f", "{topic}", to);
  await using _link = await Running.link(from, servers.hub.replace("http", "ws"));
  await publishPayloads(from);
  await copies.stdout.take(PAYLOADS.length);
  assert.deepEqual(await readPayloads(to), PAYLOADS);
});

Deno.test("the polling loop of the docs passes such payloads", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/a`;
  await publishPayloads(bus, "order.new");
  await using servers = await startServers(bus);
  const page = Deno.readTextFileSync(new URL("../../docs/http.md", import.meta.url));
  const [loop] = /^\[ -s place \].*?^done$/ms.exec(page) ?? assert.fail("the page has no polling loop");
  const script = loop.replace("http://127.0.0.1:8080", servers.hub).replace(
    /^done$/m,
    `[ $((++count)) = ${PAYLOADS.length} ] && break\ndone`,
  );
  const { stdout, stderr } = await shell(script, { cwd: directory.path });
  assert.equal(stderr, "");
  assert.equal(new Set(stdout.trim().split("\n").map((line) => JSON.parse(line).id)).size, PAYLOADS.length);
});

Deno.test("jobs and announcements are strict JSON when their texts have half of a surrogate pair", async () => {
  using directory = temporaryDirectory();
  {
    await using bus = new DirectoryBus(directory.path);
    await bus.publish("t", HALF);
    await using jobs = bus.work("g", "t", { announce: true, from: "start" });
    await using ends = bus.subscribe("ollie.job.>");
    await ends.ready;
    const { value: job } = await jobs.next();
    job?.log("\ud83d");
    await job?.fail("😀".repeat(5000) + "\ud83d");
    await ends.next();
  }
  await using servers = await startServers(directory.path);
  const { stdout } = await shell(`
    ollie jobs show --json -g g ${directory.path}
    curl -s ${servers.hub}/work/g
    ollie events -e 'ollie.job.>' ${directory.path}`);
  await assertStrict(stdout, 3);
  assert.doesNotMatch(stdout, /"reason":"(\\ufffd|\ufffd)/);
});

Deno.test("a publisher gets an error when UTF-8 cannot encode its text", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await assert.rejects(async () => await bus.publish("t", "\ud83d"), RefusedEventError);
  await assert.rejects(async () => await bus.publish("t", "", { headers: { a: "\ud83d" } }), RefusedEventError);
  for (const members of [{ topic: "\ud83d" }, { headers: { a: "\ud83d" } }, { key: "\ud83d" }]) {
    const stdin = JSON.stringify({ topic: "t", payload: "", ...members });
    assert.notEqual((await ollie(["pub", "--json", directory.path], { stdin })).code, 0, stdin);
  }
  await using servers = await startServers(directory.path);
  const cloudEvent = { specversion: "1.0", id: "1", source: "s", type: "t", datacontenttype: "text/plain" };
  for (
    const [url, value] of [
      [servers.ntfy, { topic: "t", message: "\ud83d" }],
      [servers.ntfy, { topic: "t", title: "\ud83d" }],
      [`${servers.hub}/pub`, { ...cloudEvent, data: "\ud83d" }],
      [`${servers.hub}/pub`, { ...cloudEvent, subject: "\ud83d" }],
    ] as const
  ) {
    const headers = { "content-type": "application/cloudevents+json" };
    const response = await fetch(url, { method: "POST", headers, body: JSON.stringify(value) });
    assert.match(await response.text(), /half of a surrogate pair/, JSON.stringify(value));
  }
  assert.deepEqual(await readPayloads(directory.path), []);
});
