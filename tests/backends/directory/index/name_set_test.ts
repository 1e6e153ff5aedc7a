import assert from "node:assert/strict";
import fc from "fast-check";
import { NameSet } from "../../../../lib/backends/directory/index/name_set.ts";
import { formatName } from "../../../../lib/backends/directory/name.ts";

Deno.test("property: a name set contains what a Set contains", () => {
  const name = fc.oneof(
    fc.tuple(fc.bigInt(0n, 3n).map((n) => n * 10n ** 9n), fc.nat(3)).map(([moment, n]) => formatName(moment, `t${n}`)),
    fc.bigInt(0n, 10n ** 19n).map((moment) => formatName(moment, "color")),
    fc.constantFrom("2026-05-03T03:09:37Z_a", "2026-05-03T03:09:37.0Z_a", "2026-05-03T03:09:37.1+0000_a"),
  );
  const names = fc.array(name, { maxLength: 300 });
  fc.assert(fc.property(names, names, (added, others) => {
    const set = new NameSet();
    for (const name of added) set.add(name);
    const unmarked = new Set(added);
    for (const name of [...others, ...added]) {
      assert.equal(set.unmarkedCount, unmarked.size);
      const known = unmarked.delete(name) ? "unmarked" : "marked";
      assert.equal(set.mark(name), added.includes(name) ? known : "missing");
    }
  }));
});

Deno.test("a name set distinguishes 300,000 names of one second", () => {
  const set = new NameSet();
  for (let i = 0; i < 300_000; i++) set.add(`2026-05-08T12:34:56+00:00_job:${i}`);
  assert.equal(set.unmarkedCount, 300_000);
});

Deno.test("a name set distinguishes 300,000 names that differ in one digit", () => {
  const set = new NameSet();
  const start = 1_777_777_777_000_000_000n;
  for (let i = 0n; i < 300_000n; i++) set.add(formatName(start + i, "color"));
  assert.equal(set.unmarkedCount, 300_000);
  for (let i = 0n; i < 300_000n; i += 7n) {
    assert.equal(set.mark(formatName(start + i, "color")), "unmarked");
    assert.equal(set.mark(formatName(start + i, "colour")), "missing");
  }
});
