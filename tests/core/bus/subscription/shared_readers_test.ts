import assert from "node:assert/strict";
import { MAX_COMPARED_FILTERS, SharedReaders } from "../../../../lib/core/filter/subscription_index.ts";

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
