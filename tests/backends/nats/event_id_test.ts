import assert from "node:assert/strict";
import { BusError } from "../../../lib/bus/errors.ts";
import { eventsIn, formatEventId, parseEventId, streamIdOf } from "../../../lib/backends/nats/event_id.ts";

Deno.test("an event id holds the sequence and the stream", () => {
  const parts = { sequence: 42, streamId: streamIdOf("2026-05-08T12:34:56.123456789Z") };
  const id = formatEventId(parts);
  assert.equal(id, "42-didas4dg96hh");
  assert.deepEqual(parseEventId(id), parts);
});

Deno.test("a stream that was created a nanosecond later has another id", () => {
  assert.notEqual(streamIdOf("2026-05-08T12:34:56.123456789Z"), streamIdOf("2026-05-08T12:34:56.12345679Z"));
});

Deno.test("text that is not an event id is refused", () => {
  for (const text of ["", "42", "-a", "a-a", "42-A", "42-a-b", "42-", "12345678901234567-a"]) {
    assert.throws(
      () => parseEventId(text),
      new BusError(
        `${JSON.stringify(text)} is not the id of an event in a stream: such an id looks like 42-dfxqz1h3k0w0`,
      ),
    );
  }
});

Deno.test("the events in a position are its last one, those seen after it, and the last removed one", () => {
  const [a, b, c, d] = ["a", "b", "c", "d"].map((id) => ({ id, time: "" }));
  assert.deepEqual(eventsIn({ after: a, seen: [b, c], gone: d }), [a, b, c, d]);
  assert.deepEqual(eventsIn({ after: undefined, seen: [b] }), [b]);
  assert.deepEqual(eventsIn(undefined), []);
});
