/** The formats of event streams. */
import assert from "node:assert/strict";
import { GapError } from "../../../../lib/core/event/errors.ts";
import { STREAM_FORMATS } from "../../../../lib/servers/hub/routes/stream_format.ts";

Deno.test("each format leaves the ids out of a private gap", () => {
  const gap = new GapError("bus", { after: "first-id", until: { id: "last-id", time: "2030-01-01T00:00:00Z" } });
  for (const [name, format] of Object.entries(STREAM_FORMATS.auto)) {
    const hasIds = (isPrivate: boolean) => /-id/.test(new TextDecoder().decode(format.gap(gap, undefined, isPrivate)));
    assert.deepEqual([hasIds(false), hasIds(true)], [true, false], name);
  }
});
