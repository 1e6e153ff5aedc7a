/** Each interface reads the options of a worker in the same way. */
import assert from "node:assert/strict";
import { NinepClient } from "../../../lib/backends/ninep/client.ts";
import { parseJobAction } from "../../../lib/core/work/fields.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { serveNinep } from "../../../lib/servers/ninep/mod.ts";
import { type Jobs, MemoryBus, type RawWorkOptions } from "../../../lib/backends/mod.ts";
import { RawWebSocket } from "../../servers/hub/raw_websocket.ts";

/** A bus that records the options of its workers. */
class RecordingBus extends MemoryBus {
  readonly options: RawWorkOptions[] = [];

  protected override workOn(group: string, filters: readonly string[] | undefined, options: RawWorkOptions): Jobs {
    this.options.push(options);
    return super.workOn(group, filters, options);
  }
}

Deno.test("an option has the same value over WebSocket, HTTP and 9P", async () => {
  const fields = {
    grace: "7000",
    backoff: "500ms..2m",
    rate: "10/m",
    limit: "none",
    "limit-per-id": "3",
    coalesce: "no",
    sync: "no",
    worker: "w",
  };
  await using bus = new RecordingBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using server = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });

  using peer = await RawWebSocket.connect(Number(new URL(hub.url).port));
  await peer.say({ type: "__work", payload: { group: "g", jobs: 0, ...fields }, ref: 1 });
  await peer.hear();
  await using client = await NinepClient.connect(server.addresses[0]);
  const file = await client.open("work/g", "readwrite");
  await file.write(new TextEncoder().encode(Object.entries(fields).map((pair) => pair.join("=")).join(" ")));
  await bus.publish("a", "x");
  const { limit, ...others } = fields;
  await (await fetch(`${hub.url}/work/g?${new URLSearchParams({ ...others, "group-limit": limit })}`, {
    method: "POST",
  })).text();

  const rate = { jobs: 10, periodMs: 60_000 };
  const options = {
    graceMs: 7e6,
    backoffMs: [500, 120_000],
    rate,
    limit: null,
    limitPerId: 3,
    coalesce: false,
    sync: false,
    worker: "w",
    proxy: true,
  };
  const atHub = { ...options, address: "127.0.0.1" };
  assert.deepEqual(bus.options, [atHub, { ...options, address: undefined }, atHub]);
});

Deno.test("an action is refused if its batch or its secret has a NUL", () => {
  const parse = (type: "log" | "lease", values: Record<string, string>) =>
    parseJobAction(type, { get: (name) => values[name], refuse: (name, problem) => new Error(`${name} ${problem}`) });
  assert.deepEqual(parse("log", { text: "a\0b", batch: "ab" }), { type: "log", text: "a\0b", skipped: 0, batch: "ab" });
  assert.throws(() => parse("log", { text: "", batch: "a\0b" }), /batch takes at most 64 characters other than NUL/);
  assert.throws(() => parse("lease", { lease: "1m", secret: "a\0b" }), /secret takes .* other than NUL/);
});
