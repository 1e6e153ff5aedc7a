import assert from "node:assert/strict";
import {
  formatEventId,
  formatPosition,
  parseEventId,
  parsePosition,
  toStreamId,
} from "../../../lib/backends/nats/event_id.ts";
import { BusError } from "../../../lib/platform/errors/bus_error.ts";

Deno.test("an event id holds the sequence and the stream", () => {
  const parts = { sequence: 42, streamId: toStreamId("2026-05-08T12:34:56.123456789Z") };
  const id = formatEventId(parts);
  assert.equal(id, "42-didas4dg96hh");
  assert.deepEqual(parseEventId(id), parts);
});

Deno.test("a stream that was created a nanosecond later has another id", () => {
  assert.notEqual(toStreamId("2026-05-08T12:34:56.123456789Z"), toStreamId("2026-05-08T12:34:56.12345679Z"));
});

Deno.test("text that is not an event id is refused", () => {
  for (const text of ["", "42", "-a", "a-a", "42-A", "42-a-b", "42-", "12345678901234567-a"]) {
    assert.throws(
      () => parseEventId(text),
      new BusError(
        "invalid",
        `${JSON.stringify(text)} is not the id of an event in a stream: such an id looks like 42-dfxqz1h3k0w0`,
      ),
    );
  }
});

Deno.test("a position holds the id of an event, and the time when it was stored", () => {
  const storedAt = "1778243696123456789";
  const offset = { sequence: 42, streamId: "a", storedAt, passed: 42 };
  assert.deepEqual(parsePosition(formatPosition(offset)), {
    sequence: 42,
    streamId: "a",
    storedAt,
    passed: 42,
  });
  assert.equal(parsePosition(formatPosition({ ...offset, passed: 45 })).passed, 45);
  assert.deepEqual(parsePosition("0-a"), { sequence: 0, streamId: "a", storedAt: undefined, passed: 0 });
  assert.throws(() => parsePosition("42-a@noon"), /"42-a@noon" is not the id of an event/);
});
