import assert from "node:assert/strict";
import * as fc from "fast-check";
import { extractRawField } from "../../../lib/platform/encoding/json.ts";

Deno.test("extractRawField returns the text of a field unchanged", () => {
  for (
    const [text, expected] of [
      ['{"a":1.0}', "1.0"],
      [' { "b" : {"a": 0}, "a" : [ 1,{"a" : 2} ] , "c":"a" } ', '[ 1,{"a" : 2} ]'],
      ['{"\\u0061": "x\\",\\"a\\":2"}', '"x\\",\\"a\\":2"'],
      ['{"a":1,"a": 2}', "2"],
      ['{"b":{"a":1}}', undefined],
      ["{}", undefined],
      ['["a",{"a":1}]', undefined],
    ] as const
  ) assert.equal(extractRawField(text, "a"), expected, text);
});

Deno.test("property: the text of a field parses to its value, in any object", async () => {
  await fc.assert(fc.property(fc.dictionary(fc.string(), fc.jsonValue()), fc.nat(3), (object, indent) => {
    const text = JSON.stringify(object, undefined, indent);
    for (const name of Object.keys(object)) {
      assert.deepEqual(JSON.parse(extractRawField(text, name) ?? ""), JSON.parse(text)[name]);
    }
  }));
});
