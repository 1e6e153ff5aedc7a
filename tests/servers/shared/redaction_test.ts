/** The report of a gap for a client from which some events are hidden. */
import assert from "node:assert/strict";
import { toGapReport } from "../../../lib/servers/shared/redaction.ts";
import { GapError } from "../../../mod.ts";

Deno.test("a private report of a gap names neither of its events", () => {
  for (const [after, id] of [["1_secret", "2_secret"], ["1_secret", ""], [undefined, "2_secret"]] as const) {
    const gap = new GapError("bus", { after, until: { id, time: "2026-05-08T12:34:56.123456789Z" } });
    assert.match(JSON.stringify(toGapReport(gap, false)), /secret/);
    assert.doesNotMatch(JSON.stringify(toGapReport(gap, true)), /secret/);
  }
});
