import assert from "node:assert/strict";
import { RawEvent } from "../../../lib/core/event/event.ts";
import { formatEventText } from "../../../lib/core/event/text.ts";

const utf8 = new TextEncoder();

function event(payload: string | Uint8Array, topic = "color"): RawEvent {
  return new RawEvent({
    id: "1",
    time: "2026-05-08T12:34:56.123456789Z",
    topic,
    payload: typeof payload === "string" ? utf8.encode(payload) : payload,
  });
}

Deno.test("an event as text is its topic and its payload without the last newline", () => {
  const text = (payload: string, topic?: string) =>
    new TextDecoder().decode(formatEventText(event(payload, topic), "nul"));
  assert.equal(text("red\n"), "color red");
  assert.equal(text("red"), "color red");
  assert.equal(text("red\n\n"), "color red\n");
  assert.equal(text("red\nblue\n"), "color red\nblue");
  assert.equal(text(""), "color ");
  assert.equal(text("red", "two words"), "two%20words red");
  assert.deepEqual(formatEventText(event(Uint8Array.of(0xff, 0))), Uint8Array.of(...utf8.encode("color "), 0xff, 0));
});

Deno.test("an event as a line of text is one line when its payload has several", () => {
  const line = (payload: string) => new TextDecoder().decode(formatEventText(event(payload)));
  assert.equal(line("red\n"), "color red");
  assert.equal(line("red\nalert fire\n\n"), "color red\\nalert fire\\n");
  assert.equal(line("red\r\nblue"), "color red\\r\\nblue");
  assert.equal(line("\n"), "color ");
  assert.equal(line("\nred"), "color \\nred");
  assert.equal(line("a\\n\tb"), "color a\\n\tb");
});
