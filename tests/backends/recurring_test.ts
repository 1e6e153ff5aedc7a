/** The backends without recurring events refuse them, and do not publish them once instead. */
import assert from "node:assert/strict";
import "../../lib/backends/redis/mod.ts";
import { openRawBus } from "../../lib/backends/mod.ts";

for (const address of ["redis://127.0.0.1:1/app", "redis://127.0.0.1:1"]) {
  Deno.test(`${address} refuses a recurring event before it connects`, async () => {
    await using bus = await openRawBus(address);
    await assert.rejects(bus.publish("n", "", { cron: "@daily" }), {
      name: "RefusedEventError",
      message: /^cannot publish "n": the bus has no recurring events; use a directory/,
    });
  });
}
