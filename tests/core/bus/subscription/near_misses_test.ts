/** Each interface refuses a near miss of a subscription's option, and names the right one. */
import assert from "node:assert/strict";
import { MemoryBus, wrapBus } from "../../../../lib/backends/mod.ts";
import { NinepClient } from "../../../../lib/backends/ninep/client.ts";
import { serveHub } from "../../../../lib/servers/hub/serve.ts";
import { serveNinep } from "../../../../lib/servers/ninep/serve.ts";
import { RawWebSocket } from "../../../servers/hub/raw_websocket.ts";

const NEAR_MISSES = [
  ["from", "replay"],
  ["last", "replay"],
  ["Replay", "replay"],
  ["from-beginning", "replay"],
  ["start_time", "since"],
  ["cursor", "after"],
  ["lastEventID", "after"],
  ["endTime", "until"],
];

Deno.test("a __subscribe with a near miss gets the right name, and subscribes to nothing", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  using client = await RawWebSocket.connect(Number(new URL(hub.url).port));
  const refuse = async (request: object, start: string) => {
    await client.say({ type: "__subscribe", ref: 7, ...request }, { type: "color", payload: "red" });
    const [{ type, payload }, ...others] = await client.settled();
    assert.deepEqual([type, payload.code, payload.ref, others], ["__error", "invalid", 7, []]);
    assert(payload.reason.includes(start), payload.reason);
  };
  for (const [wrong, right] of [...NEAR_MISSES, ["filter", "topic"]]) {
    await refuse({ payload: { topic: "color", [wrong]: 5 } }, `"${wrong}" is unknown; write "${right}", which takes `);
  }
  for (const name of ["replay", "since", "after", "until"]) {
    await refuse({ payload: { topic: "color" }, [name]: "all" }, `"${name}" is beside the payload; `);
  }
});

Deno.test("a __subscribe may have other fields of its client", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  using client = await RawWebSocket.connect(Number(new URL(hub.url).port));
  await client.say({ type: "__subscribe", from: "ann", payload: { topic: "color", lastName: "Lee" } });
  await client.say({ type: "color", payload: "red" });
  assert.deepEqual(await client.hear(), { type: "color", id: "", payload: "red" });
});

Deno.test("GET /sub with a near miss gets the right name", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  for (const [wrong, right] of [...NEAR_MISSES, ["filter", "topic"]]) {
    const text = await (await fetch(`${hub.url}/sub/color?${wrong}=5`)).text();
    assert(text.startsWith(`unknown parameter "${wrong}"; write ${right}=, which takes `), text);
  }
});

Deno.test("a request over 9P with a near miss gets the right name", async () => {
  await using bus = new MemoryBus();
  await using server = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
  await using client = await NinepClient.connect(server.addresses[0]);
  await using file = await client.open("event", "readwrite");
  const write = (request: string) => file.write(new TextEncoder().encode(request));
  for (const [wrong, right] of NEAR_MISSES) {
    await assert.rejects(write(`color ${wrong}=5`), new RegExp(`${wrong}= is unknown; write ${right}=, which takes `));
  }
  await assert.rejects(write("topic=color"), /topic= is unknown; write the filter alone/);
  await write("size=5");
  await file.read({ count: 0 });
  await bus.publish("size=5", "red");
  assert.match(new TextDecoder().decode(await file.read()), /red/);
});

Deno.test("subscribe with a near miss gets the library's name", async () => {
  await using bus = wrapBus(new MemoryBus());
  for (const wrong of ["replay", "last", "since", "after", "offset", "endTime"]) {
    const message = new RegExp(`did you mean ${wrong === "endTime" ? "until" : "from"}\\?`);
    assert.throws(() => bus.subscribe("color", { [wrong]: 5 }), { code: "invalid", message });
  }
});
