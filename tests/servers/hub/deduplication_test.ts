/** Names that clients of a hub and of a 9P server give to events, so that the bus publishes each once. */
import assert from "node:assert/strict";
import { DirectoryBus, HubBus, NinepBus } from "../../../lib/backends/mod.ts";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveNinep } from "../../../lib/servers/ninep/mod.ts";
import { ollie } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a client of a hub cannot suppress the events of another by their idempotency keys", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const tokens = await Tokens.parse("1 alice all\n2 bob all");
  await using served = await serveHub(bus, { port: 0, dashboard: false, tokens, anonymous: true });
  const url = served.url.replace("http", "ws");
  const ids = new Set<string>();
  for (const token of ["1", "2", undefined]) {
    await using client = new HubBus(url, { token });
    for (let time = 0; time < 2; time++) ids.add((await client.publish("order", "17", { key: "17" })).id);
  }
  assert.equal(ids.size, 3);
  const headers = { authorization: "Bearer 1", "idempotency-key": "17" };
  const byHttp = await fetch(`${served.url}/pub/order`, { method: "POST", headers, body: "17" });
  assert(ids.has((await byHttp.json()).id));
});

Deno.test("HTTP, a 9P server and ollie pub report a duplicate", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using ninep = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
  await using ninepClient = new NinepBus(ninep.addresses[0]);
  const post = async (path: string, headers: HeadersInit, body: string) =>
    await (await fetch(`${hub.url}${path}`, { method: "POST", headers, body })).json();
  const first = await post("/pub/order", { "idempotency-key": "17" }, "1");
  assert.deepEqual(Object.keys(first), ["id", "time"]);
  const line = '{"topic":"order","payload":2,"key":"17"}\n';
  const repeats = [
    await post("/pub/order", { "idempotency-key": "17" }, "2"),
    await post("/pub", { "content-type": "application/x-ndjson" }, line),
    await ninepClient.publish("order", "2", { key: "17" }),
  ];
  assert.deepEqual(repeats, Array(3).fill({ ...first, duplicate: true }));
  const { code, stderr } = await ollie(["pub", "--json", hub.url.replace("http", "ws")], { stdin: line + line });
  assert.deepEqual([code, stderr], [
    0,
    `ollie pub: line 1: not published again: ${first.id} has the same topic and key, or time and id\n` +
    "ollie pub: not published again: 2 lines in all; --verbose names each\n",
  ]);
});

Deno.test("a hub and a 9P server refuse an idempotency key of more than 1000 characters", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using ninep = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
  await using hubClient = new HubBus(hub.url.replace("http", "ws"));
  await using ninepClient = new NinepBus(ninep.addresses[0]);
  for (const client of [hubClient, ninepClient]) {
    await client.publish("order", "17", { key: "a".repeat(1000) });
    const publishing = client.publish("order", "17", { key: "a".repeat(1001) });
    await assert.rejects(publishing, /key"? (takes|is) a text of 1 to 1000 characters/);
  }
});
