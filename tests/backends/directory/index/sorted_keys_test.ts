/** The merge sort of a listing that has more names than one run. */
import assert from "node:assert/strict";
import { SortedKeys } from "../../../../lib/backends/directory/index/sorted_keys.ts";

Deno.test("keys of several runs come out once each, in order, and in batches of the size", () => {
  const keys = Array.from({ length: 30_000 }, (_, index) => `${index * 7919 % 30_011}_\u00e4`);
  const sorted = new SortedKeys();
  for (const key of keys) sorted.add(key);
  const batches = [...sorted.drainBatches(1000)];
  assert.deepEqual(batches.flat(), keys.toSorted());
  assert(batches.every(({ length }) => length <= 1000));
});
