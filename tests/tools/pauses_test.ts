/** `deno task bench pauses` calls all that a client can ask of a hub. The types ensure that for control messages. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../lib/backends/mod.ts";
import { serveHub } from "../../lib/servers/hub/mod.ts";
import { HTTP_CALLS } from "../../tools/bench/pauses/calls.ts";

Deno.test("the benchmark of pauses has calls for each HTTP operation of a hub", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: true });
  const document = await (await fetch(`${hub.url}/openapi.json?forms=all`)).text();
  const ids = Array.from(document.matchAll(/"operationId": ?"(\w+)"/g), ([, id]) => id);
  assert.deepEqual(Object.keys(HTTP_CALLS).sort(), ids.sort());
});
