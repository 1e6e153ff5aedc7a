import assert from "node:assert/strict";
import fc from "fast-check";
import { packNames, unpackNames } from "../../../../lib/backends/directory/names/pack.ts";
import { formatName } from "../../../../lib/backends/directory/names/name.ts";

Deno.test("property: packed names are the same when they are unpacked", () => {
  const part = fc.constantFrom("a", "ab", ".", "..", "0.0.", "1", "2026-05-08T12:34:56,", "é", "\u{1f600}", "\n", "Z_");
  const name = fc.oneof(
    fc.string({ unit: part, minLength: 1 }),
    fc.string({ minLength: 1 }).map((text) => text.replaceAll("/", "")),
  );
  fc.assert(fc.property(fc.array(name, { minLength: 1 }), (names) => {
    assert.deepEqual(unpackNames(packNames(names)), names);
  }));
});

Deno.test("a name that differs from the one before in a few digits takes few bytes", () => {
  const topic = "session.abc123.agent.7.state";
  const names = Array.from(
    { length: 1000 },
    (_, i) => formatName(1_777_777_777_000_000_000n + BigInt(i * 1_012_345), topic),
  );
  const { length } = packNames(names);
  assert(length < 13 * names.length, `${length}`);
});

Deno.test("damaged text has no names that grow without limit", () => {
  // Each part asks for the whole name before it, twice.
  const doubled = Array.from({ length: 40 }, () => "zzzzz.zzzzz.");
  const names = unpackNames(["0.0.2026-05-08", ...doubled].join("/"));
  assert(names.every(({ length }) => length <= 1000));
  assert.equal(unpackNames("0.0.a/".repeat(100), 10).length, 10);
});
