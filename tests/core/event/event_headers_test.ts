import assert from "node:assert/strict";
import { isHeaders, normalizeHeaders } from "../../../lib/core/event/headers.ts";

Deno.test("a header keeps its value under any name", () => {
  const headers = normalizeHeaders("n", JSON.parse('{"__proto__": "1", "Constructor": "2"}'));
  assert.deepEqual(Object.entries(headers ?? {}), [["__proto__", "1"], ["constructor", "2"]]);
});

Deno.test("headers that are too long are refused without a look at the rest", () => {
  const headers = { a: "x".repeat(9000) };
  Object.defineProperty(headers, "b", { enumerable: true, get: () => assert.fail("b was read") });
  assert(!isHeaders(headers));
});
