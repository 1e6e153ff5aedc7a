/** A bus whose path is too long for SQLite. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

for (const [store, scheme] of [["a directory", ""], ["a SQLite bus", "sqlite:"]]) {
  Deno.test(`${store} names the length of a path that SQLite cannot open`, async () => {
    using directory = temporaryDirectory();
    // 255 characters, and 510 bytes
    const parent = `${directory.path}${`/${"é".repeat(85)}`.repeat(3)}`;
    Deno.mkdirSync(parent, { recursive: true });
    await using bus = await openRawBus(`${scheme}${parent}/bus`);
    await assert.rejects(bus.publish("a", "", { key: "k" }), {
      code: "invalid",
      message: /has \d+ bytes, and SQLite takes 503; choose a shorter path$/,
    });
  });
}
