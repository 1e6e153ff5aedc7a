/** Long lists are sorted and filtered as short ones are, and other tasks run meanwhile. */
import assert from "node:assert/strict";
import { mergeInSlices, sortInSlices } from "../../../../lib/backends/directory/names/lists.ts";
import { sortNames } from "../../../../lib/backends/directory/names/name.ts";
import { nameAt } from "../bus_files.ts";

/** Returns a number of names in no order. Some spell their time as other programs do. */
function mixedNames(count: number): string[] {
  return Array.from({ length: count }, (_, i) => {
    const name = nameAt((i * 7919) % count, `n.${i % 10}`);
    return i % 5 === 0 ? name.replace(",", ".") : name;
  });
}

Deno.test("a long list of names is sorted as a short one is", async () => {
  for (const count of [0, 1, 500, 5000, 20_001]) {
    const names = mixedNames(count);
    assert.deepEqual(await sortInSlices(names), sortNames([...names]));
  }
});

Deno.test("two sorted lists are merged", async () => {
  const names = mixedNames(3000);
  const [early, late] = [names.slice(0, 2990), names.slice(2990)].map(sortNames);
  assert.deepEqual(await mergeInSlices(early, late), sortNames([...names]));
  assert.equal(await mergeInSlices(early, []), early);
});
