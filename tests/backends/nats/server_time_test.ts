import assert from "node:assert/strict";
import { normalizeServerTime, parseServerTime } from "../../../lib/backends/nats/event_id.ts";

Deno.test("a server's time is converted to UTC with nine digits", () => {
  for (
    const [written, time] of [
      ["2026-05-08T12:34:56Z", "2026-05-08T12:34:56.000000000Z"],
      ["2026-05-08T12:34:56.1234Z", "2026-05-08T12:34:56.123400000Z"],
      ["2026-05-08T12:34:56.123456789Z", "2026-05-08T12:34:56.123456789Z"],
      ["2026-05-08T14:34:56.5+02:00", "2026-05-08T12:34:56.500000000Z"],
    ]
  ) assert.equal(normalizeServerTime(written), time);
});

Deno.test("a server's time for an empty stream counts as 1970", () => {
  assert.equal(parseServerTime("0001-01-01T00:00:00Z"), 0n);
});
