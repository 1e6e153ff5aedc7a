/** The send budget counts a buffer once, so streams must share the record of a large event. */
import assert from "node:assert/strict";
import { RawEvent } from "../../../../lib/backends/mod.ts";
import { createCloudEventFormat, STREAM_FORMATS } from "../../../../lib/servers/hub/routes/stream_format.ts";

Deno.test("streams share the record of an event only at the same position", () => {
  const event = new RawEvent({
    id: "1",
    time: "2030-01-01T00:00:00.000000000Z",
    topic: "n",
    payload: new Uint8Array(),
  });
  for (const format of [...Object.values(STREAM_FORMATS.auto), createCloudEventFormat("bus")]) {
    assert.equal(format.event(event, "first"), format.event(event, "first"));
    assert.match(new TextDecoder().decode(format.event(event, "second")), /second/);
  }
});
