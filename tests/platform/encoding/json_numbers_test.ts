import assert from "node:assert/strict";
import * as fc from "fast-check";
import { keepJsonText, parseJson, stringifyJson } from "../../../lib/platform/encoding/json.ts";

const number = fc.oneof(
  fc.double({ noNaN: true, noDefaultInfinity: true }).map((it) => JSON.stringify(it)),
  fc.bigInt().map(String),
  fc.tuple(fc.integer(), fc.stringMatching(/^(\.\d{1,20})?([eE][+-]?\d{1,3})?$/)).map((parts) => parts.join("")),
  fc.constantFrom(
    "-0",
    "0",
    "-0.0",
    "1.0",
    "1e21",
    "1E400",
    "999999999999999",
    "9999999999999999",
    "12345678901234567890",
  ),
);
const text = fc.oneof(fc.string({ unit: "binary" }), fc.constantFrom("1.0", '"', '\\"1.0', "__proto__")).map((
  it,
) => JSON.stringify(it));
/** Once V8 15.0 has parsed a name with a backslash, it may return that in place of another name with an escape. */
const fieldName = text.filter((it) => !it.includes("\\"));
const { json } = fc.letrec((tie) => ({
  json: fc.oneof(
    { maxDepth: 4 },
    number,
    text,
    fc.constantFrom("true", "false", "null"),
    fc.array(tie("json")).map((items) => `[${items.join(",")}]`),
    fc.uniqueArray(fc.tuple(fieldName, tie("json")), { selector: ([name]) => name }).map((fields) =>
      `{${fields.map((it) => it.join(":")).join(",")}}`
    ),
  ),
}));

/** Returns the numbers in JSON, as they are written. */
function findNumbers(json: string): string[] {
  return [...json.matchAll(/"(?:[^"\\]|\\.)*"|(-?\d[\d.eE+-]*)/g)].flatMap(([, number]) => number ?? []);
}

Deno.test("property: numbers in parsed JSON are written with the same digits", async () => {
  await fc.assert(
    fc.property(json, (json) => {
      const value = parseJson(String(json));
      const written = JSON.stringify(value);
      assert.deepEqual(JSON.parse(written), JSON.parse(String(json)));
      assert.deepEqual(findNumbers(written).sort(), findNumbers(String(json)).sort());
    }),
    { numRuns: 1000 },
  );
});

Deno.test("property: kept JSON is written as it is, without white space", async () => {
  await fc.assert(
    fc.property(json, (json) => {
      const spaced = String(json).replace(/"(?:[^"\\]|\\.)*"|[[\]{},:]/g, " $&\n");
      assert.equal(stringifyJson(keepJsonText(JSON.parse(spaced), () => spaced)), json);
    }),
    { numRuns: 1000 },
  );
});

Deno.test("parsed JSON has plain numbers if JavaScript writes them with the same digits", () => {
  assert.deepEqual(parseJson('[0, -1, 1.5, 999999999999999, 1e-7, {"a": 12}]'), [0, -1, 1.5, 999999999999999, 1e-7, {
    a: 12,
  }]);
  assert.equal(
    JSON.stringify(parseJson('{"__proto__": 1.0, "a": "1.0", "1": -0}')),
    '{"1":-0,"__proto__":1.0,"a":"1.0"}',
  );
  assert.throws(() => parseJson("[1.0"), SyntaxError);
});

Deno.test("JSON is parsed although V8 confuses its names, and reports no source for their numbers", () => {
  JSON.parse(String.raw`{"confused":1,"\\":1}`);
  assert.doesNotThrow(() => parseJson(String.raw`{"confused":1,"\"":1.0}`));
});
