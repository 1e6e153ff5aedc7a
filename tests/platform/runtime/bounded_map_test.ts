/** A map with a maximum size. */
import assert from "node:assert/strict";
import { BoundedMap } from "../../../lib/platform/runtime/bounded_map.ts";

Deno.test("a bounded map drops the tenth that was set longest ago when it overflows", () => {
  const evicted: number[] = [];
  const map = new BoundedMap<number, string>(20, (key) => evicted.push(key));
  for (let key = 0; key < 20; key++) map.set(key, "old");
  map.set(1, "renewed");
  assert.deepEqual([map.size, evicted], [20, []]);
  map.set(20, "new");
  assert.deepEqual([map.size, evicted], [18, [0, 2, 3]]);
  assert.deepEqual([map.get(0), map.get(1), map.get(20)], [undefined, "renewed", "new"]);
});

Deno.test("a bounded map of one entry keeps the newest", () => {
  assert.deepEqual([...new BoundedMap<string, number>(1).set("a", 1).set("b", 2)], [["b", 2]]);
});
