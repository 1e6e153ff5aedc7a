/** The pages of replays while stalled ones take all their memory. */
import assert from "node:assert/strict";
import { PageBudget } from "../../../lib/platform/runtime/memory_budget.ts";
import { getCeiling } from "../../../lib/platform/runtime/memory_ceilings.ts";

const PAGE_BYTES = 512 * 1024;

Deno.test("a few replays that keep up get full pages beside a thousand stalled ones", () => {
  const budget = new PageBudget();
  for (let stalled = 0; stalled < 1000; stalled++) budget.reserve({}, PAGE_BYTES);
  const readLong = (reader: object) => Array.from({ length: 300 }, () => budget.reserve(reader, PAGE_BYTES)).at(-1);
  const readers = Array.from({ length: 100 }, () => ({}));
  assert.deepEqual(readers.filter((reader) => readLong(reader) === 1).length, 8);
  budget.release(readers[0]);
  assert.equal(readLong({}), 1);
});

Deno.test("twenty thousand stalled replays take less than three times the ceiling of their pages", () => {
  const budget = new PageBudget();
  const pages = Array.from({ length: 20_000 }, () => budget.reserve({}, PAGE_BYTES) * PAGE_BYTES);
  assert(pages.every((bytes) => bytes > 0));
  assert(pages.reduce((sum, bytes) => sum + bytes) < 3 * getCeiling("replayPages"));
});
