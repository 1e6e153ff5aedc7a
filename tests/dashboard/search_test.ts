import assert from "node:assert/strict";
import { FilterError } from "../../mod.ts";
import { parseSearch } from "../../lib/dashboard/events/search.ts";
import { appendFields, formatEnvelope } from "../../lib/protocols/hub/envelope.ts";

const MEMBERS = JSON.stringify({ at: "2026-12-01T08:00:00.000000000Z-at", time: "2026-12-01T08:00:00.000000000Z" });

/** Returns whether a search finds an event. */
function finds(search: string, topic: string, payload: string | Uint8Array, headers?: Record<string, string>): boolean {
  const bytes = typeof payload === "string" ? new TextEncoder().encode(payload) : payload;
  return parseSearch(search).matches(topic, appendFields(formatEnvelope({ topic, payload: bytes, headers }), MEMBERS));
}

Deno.test("an empty search finds every event", () => {
  assert(finds(" ", "color", "red"));
});

Deno.test("text is found anywhere in a topic or a payload, in upper and lower case", () => {
  assert(finds("chen.T", "sensor.kitchen.temperature", "21"));
  assert(finds("RED", "x", "a bottle of red wine"));
  assert(finds("straße", "x", "STRAßE 5"));
  assert(!finds("red", "x", "re d"));
});

Deno.test("a search finds a character however JSON has escaped it", () => {
  const json = String.raw`{"name": "M\u00fcller \ud83d\ude00", "path": "a\/b", "quote": "a\u0022b", "raw": "\\u00e4"}`;
  for (const word of ["MÜLLER", "😀", "a/b", 'a"b', String.raw`a\"b`, "u00e4"]) assert(finds(word, "x", json), word);
  assert(!finds("ä", "x", json));
});

Deno.test("a search finds an event if each word is in the topic or the payload", () => {
  assert(finds("error kitchen", "sensor.kitchen", "an error"));
  assert(!finds("error kitchen", "sensor.kitchen", "fine"));
  assert(!finds("error kitchen", "sensor.hall", "an error"));
});

Deno.test("a search ignores the other fields of an envelope", () => {
  for (const text of ["payload", "type", "2026", "-at", "time"]) assert(!finds(text, "x:y", "red"), text);
  assert(finds("payload_base64", "x", '{"a":1,"payload_base64":"abcd"}'));
});

Deno.test("text is found in JSON however it is spaced", () => {
  for (const payload of ['{"a":{"b":[1,2]}}', '{ "a": { "b": [ 1, 2 ] } }', '{\n "a" : {"b":[\n1 , 2]}\n}']) {
    for (const text of ['"a":{"b":[1,2', '"b": [ 1, 2 ] }', '{"a"', "2]}}"]) assert(finds(text, "x", payload), text);
    for (const text of ['"b":[12', '"a":[', "2}"]) assert(!finds(text, "x", payload), text);
  }
});

Deno.test("text is found where JSON escapes it", () => {
  assert(finds('say "hi"', "x", 'we say "hi" there'));
  assert(finds("C:\\temp", "x", "in C:\\temp\\a"));
});

Deno.test("the special characters of regular expressions are text", () => {
  for (const text of ["a+b", "(a|b)", "$1.50", "what?", "^x/y", "a-b", "[a]", "a > b", "2 * 3", "\\d"]) {
    assert(finds(text, "x", `<${text}>`), text);
    assert(!finds(text, "x", "aab bb 21x50 2 3"), text);
  }
});

Deno.test("a payload that is not text is not searched", () => {
  const bytes = new Uint8Array([0, 255, 1]);
  assert(!finds("AP8B", "x", bytes));
  assert(!finds("AP8B", "x", bytes, { "content-type": "image/png" }));
});

Deno.test("words with wildcards are filters", () => {
  assert(finds("session.*.state", "session.1.state", ""));
  assert(!finds("session.*.state", "session.1.agent", "session.*.state"));
  assert(finds("m:* a.>", "a.b", ""));
  assert(finds("a.> red", "a.b", "a red wall"));
  assert(!finds("a.> red", "a.b", "blue"));
  assert(!finds("a.> red", "b", "red"));
  assert.throws(() => parseSearch("a..>"), FilterError);
});

Deno.test("a search takes no longer for text with many spaces", () => {
  const payload = `${" ".repeat(500_000)}x`;
  for (const text of [":{", "{a", "a}", ":x,"]) assert(!finds(text, "y", `:${payload}`), text);
});

Deno.test("the hub is given a part of each word that JSON cannot change", () => {
  const texts = (search: string) => parseSearch(search).texts;
  assert.deepEqual(texts('m.* red "colors":["blue"'), ["red", "colors"]);
  assert.deepEqual(texts("[] "), []);
  assert.deepEqual(texts("😀".repeat(60)), ["😀".repeat(50)]);
});
