import assert from "node:assert/strict";
import { isTooComplex, parsePlainJson } from "../../../lib/platform/encoding/json.ts";

Deno.test("JSON is too complex if it has too many levels or parts", () => {
  const nested = (depth: number) => "[".repeat(depth) + "]".repeat(depth);
  for (const text of [nested(500), `[0${",0".repeat(500_000)}]`, JSON.stringify(["[".repeat(2_000_000)])]) {
    assert(!isTooComplex(text, 500));
  }
  for (const text of [nested(501), `[0${",0".repeat(600_000)}]`, `[0${",0".repeat(600_000)}`, "[".repeat(2_000_000)]) {
    assert(isTooComplex(text, 500));
  }
});

Deno.test("a long log or program is not too complex, although it has many brackets", () => {
  for (const line of ["[12:00] red", "[12] 0", '{"a":[1]}', "[\x1b[32m OK \x1b[0m] red", "{ const a = [", "[é"]) {
    assert(!isTooComplex(`${line}\n`.repeat(300_000), 500), line);
  }
});

Deno.test("a payload that is simple enough for JSON does not make its envelope too complex", () => {
  const payload = `[${"1,".repeat(524_286)}1 ]`;
  assert(!isTooComplex(payload, 500));
  assert(isTooComplex(`${payload} `.replace("1,", "1 ,"), 500));
  parsePlainJson(`{"type":"n","payload":${payload},"at":"1"}`);
});
