/** The table of capabilities in the docs, and the publishers that adapt to a bus. */
import assert from "node:assert/strict";
import { DirectoryBus, HubBus, MemoryBus, NinepBus, type RawBus, SqliteBus } from "../../../lib/backends/mod.ts";
import { NatsBus } from "../../../lib/backends/nats/nats_bus.ts";
import { RedisBus } from "../../../lib/backends/redis/redis_bus.ts";
import { listCapabilities, NO_CAPABILITIES } from "../../../lib/core/bus/capabilities.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("the table in the docs shows the capabilities of each backend", async () => {
  using directory = temporaryDirectory();
  const backends: Record<string, () => RawBus> = {
    "directory": () => new DirectoryBus(directory.path),
    "SQLite": () => new SqliteBus(`${directory.path}/bus.db`),
    "NATS": () => new NatsBus("nats://localhost/app"),
    "Redis stream": () => new RedisBus("redis://localhost/app"),
    "mem:": () => new MemoryBus(),
    "hub": () => new HubBus("ws://localhost"),
    "9P": () => new NinepBus("tcp:localhost:564"),
  };
  const page = await Deno.readTextFile(new URL("../../../docs/concepts.md", import.meta.url));
  const [table] = page.slice(page.indexOf("| capability ")).replaceAll("`", "").split("\n\n");
  const [head, , ...rows] = table.split("\n").map((line) => line.split("|").slice(1, -1).map((cell) => cell.trim()));
  assert.deepEqual(rows.map(([name]) => name).sort(), Object.keys(NO_CAPABILITIES).sort());
  assert.deepEqual(head.slice(2).flatMap((cell) => cell.split(", ")), Object.keys(backends));
  for (const [backend, open] of Object.entries(backends)) {
    await using bus = open();
    const column = head.findIndex((cell) => cell.split(", ").includes(backend));
    const documented = rows.filter((row) => row[column] === "yes").map(([name]) => name);
    assert.deepEqual(documented.sort(), listCapabilities(bus.capabilities).toSorted(), backend);
  }
  await using channels = new RedisBus("redis://localhost/0");
  assert.deepEqual(listCapabilities(channels.capabilities), ["select"]);
});

Deno.test("a hub without deduplication takes a webhook, but refuses an Idempotency-Key", async () => {
  await using bus = new class extends MemoryBus {
    override get capabilities() {
      return { ...super.capabilities, deduplication: false };
    }
  }();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  const post = async (headers: HeadersInit) => {
    return await (await fetch(new URL("pub/n", hub.url), { method: "POST", body: "1", headers })).text();
  };
  assert.match(await post({ "webhook-id": "1", "x-github-delivery": "1" }), /^\{"id"/);
  assert.match(await post({ "idempotency-key": "1" }), /the bus has no deduplication/);
});

Deno.test("a bus that cannot sync refuses an event that asks for it", async () => {
  await using bus = new MemoryBus();
  await assert.rejects(bus.publish("n", "", { sync: true }), { code: "unsupported" });
});
