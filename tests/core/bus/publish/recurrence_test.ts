/** The keys of different users stay apart. */
import assert from "node:assert/strict";
import { scopeKey, unscopeKey } from "../../../../lib/core/bus/publish/recurrence.ts";

const NAMES = [undefined, "ann", "ann1", 'ann"'];
const KEYS = ["1", "11", '"1', '"ann"1'];

Deno.test("no two users have the same scoped key", () => {
  const scoped = NAMES.flatMap((name) => KEYS.map((key) => scopeKey({ name }, key)));
  assert.equal(new Set(scoped).size, scoped.length);
});

Deno.test("unscopeKey removes only the prefix of the author", () => {
  for (const name of NAMES) assert.deepEqual(KEYS.map((key) => unscopeKey(name, scopeKey({ name }, key))), KEYS);
  assert.deepEqual(KEYS.map((key) => unscopeKey("bob", key)), KEYS);
});
