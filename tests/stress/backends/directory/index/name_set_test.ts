/** Sets of very many similar names. */
import assert from "node:assert/strict";
import { NameSet } from "../../../../../lib/backends/directory/index/name_set.ts";
import { formatName } from "../../../../../lib/backends/store/event_name.ts";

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
