import assert from "node:assert/strict";
import * as fc from "fast-check";
import { NameSet } from "../../../../lib/backends/directory/index/name_set.ts";
import { formatName } from "../../../../lib/backends/store/event_name.ts";

Deno.test("property: a name set contains what a Set contains", async () => {
  const name = fc.oneof(
    fc.tuple(fc.bigInt(0n, 3n).map((n) => n * 10n ** 9n), fc.nat(3)).map(([moment, n]) => formatName(moment, `t${n}`)),
    fc.bigInt(0n, 10n ** 19n).map((moment) => formatName(moment, "color")),
    fc.constantFrom("2026-05-03T03:09:37Z_a", "2026-05-03T03:09:37.0Z_a", "2026-05-03T03:09:37.1+0000_a"),
  );
  const names = fc.array(name, { maxLength: 300 });
  await fc.assert(fc.property(names, names, (added, others) => {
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
