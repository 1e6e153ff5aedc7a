import assert from "node:assert/strict";
import { NO_CAPABILITIES } from "../../../../../lib/core/bus/capabilities.ts";
import { MAX_PAYLOAD_BYTES } from "../../../../../lib/core/event/limits.ts";
import { parseJsonLine } from "../../../../../lib/servers/ninep/tree/line_formats.ts";

const parse = (line: string) => parseJsonLine(new TextEncoder().encode(line), NO_CAPABILITIES);

Deno.test("if the payload is a string, a line of pub.json can be longer than the maximum payload", () => {
  for (
    const text of ['"'.repeat(MAX_PAYLOAD_BYTES), "\\".repeat(MAX_PAYLOAD_BYTES), "x".repeat(2 * MAX_PAYLOAD_BYTES)]
  ) {
    const { payload } = parse(`{"topic":"a","payload":${JSON.stringify(text)},"headers":{"b":"\\"c"}}`);
    assert(payload === text);
  }
});

Deno.test("JSON with millions of parts is refused before it is parsed", () => {
  const { parse: parseJson } = JSON;
  let parsed = 0;
  JSON.parse = (...parameters) => {
    parsed++;
    return parseJson(...parameters);
  };
  try {
    for (const part of ["[],", '"",', '"\\"",']) {
      for (const end of ["1]}", "1]x"]) {
        const line = `{"topic":"a","payload":[${part.repeat(1_100_000)}${end}`;
        assert.throws(() => parse(line), { message: /^this is not JSON that can be read /, errno: 22 });
      }
    }
    assert.equal(parsed, 0);
    // A string that may be such JSON is not parsed, either.
    const text = `[${"[],".repeat(1_100_000)}1]`;
    assert(parse(`{"topic":"a","payload":"${text}"}`).payload === text);
    assert.equal(parsed, 1);
  } finally {
    JSON.parse = parseJson;
  }
});
