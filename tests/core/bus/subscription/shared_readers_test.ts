import assert from "node:assert/strict";
import { MAX_COMPARED_FILTERS, SharedReaders } from "../../../../lib/core/filter/subscription_index.ts";
import { measuredBy } from "../../../support/garbage.ts";

Deno.test("an event reaches the readers whose filters match, each once", () => {
  const readers = new SharedReaders<string>(["a.>"]);
  readers.add("one", ["a.b", "a.*"]);
  readers.add("two", ["a.c"]);
  assert.deepEqual([...readers.match("a.b")], ["one"]);
  assert.deepEqual([...readers.match("a.c")].sort(), ["one", "two"]);
  assert.deepEqual([...readers.match("a.b.c")], []);
});

Deno.test("a removed reader receives nothing, also if the topic was just matched", () => {
  const readers = new SharedReaders<string>([">"]);
  readers.add("one", ["a"]);
  assert.equal(readers.match("a").length, 1);
  assert(readers.delete("one", ["a"]));
  assert(!readers.delete("one", ["a"]));
  assert.equal(readers.match("a").length, 0);
  assert(readers.isEmpty);
});

Deno.test("shared readers report whether their events include all that match some filters", () => {
  const some = new SharedReaders(["a.*", "b"]);
  const all = new SharedReaders([">"]);
  const many = Array.from({ length: MAX_COMPARED_FILTERS + 1 }, () => "b");
  assert.deepEqual([some.hasAllEvents, all.hasAllEvents], [false, true]);
  for (
    const [filters, isCovered] of [[["a.x", "b"], true], [["a.x", "c"], false], [["a.>"], false], [
      many,
      false,
    ]] as const
  ) {
    assert.equal(some.covers(filters), isCovered);
    assert(all.covers(filters));
  }
});

Deno.test("readers can be removed while they are notified", () => {
  const readers = new SharedReaders<string>([">"]);
  for (const name of ["one", "two", "three"]) readers.add(name, ["a"]);
  const notified: string[] = [];
  for (const name of readers) {
    notified.push(name);
    readers.delete(name, ["a"]);
  }
  assert.deepEqual(notified, ["one", "two", "three"]);
});

Deno.test("the filters of removed readers take no memory", async () => {
  const module = JSON.stringify(import.meta.resolve("../../../../lib/core/filter/subscription_index.ts"));
  const bytesPerFilter = await measuredBy(`
    const readers = new (await import(${module})).SharedReaders();
    const before = await heldBytes();
    for (let n = 0; n < 20_000; n++) {
      for (const filters of [["room." + n], ["room." + n + ".*"]]) {
        readers.add("reader", filters);
        readers.delete("reader", filters);
      }
    }
    const bytes = Math.max(0, await heldBytes() - before);
    console.log(readers.isEmpty && Math.round(bytes / 20_000));`);
  assert(bytesPerFilter < 30, `${bytesPerFilter} bytes`);
});
