import assert from "node:assert/strict";
import * as fc from "fast-check";
import {
  checkFilter,
  compileFilter,
  compileFilters,
  filterCovers,
  FilterError,
  FilterTree,
} from "../../../lib/core/filter/filter.ts";
import { unescapeFilter } from "../../../lib/core/filter/foreign_wildcard.ts";

/** Each row: a filter, topics that it matches, topics that it does not. */
const TABLE: [filter: string, matches: string[], others: string[]][] = [
  ["color", ["color"], ["colors", "color.red", "Color", "colo"]],
  ["*", ["color", "a.b", "a.b.c", "two words", "", "a..b"], []],
  [">", ["color", "a.b", "a.b.c", "two words", "", "a..b"], []],
  ["a.*", ["a.b", "a.*"], ["a", "a.b.c", "b.a"]],
  ["a.*", ["a.b:7", "a.b:ann@example.com", "a.b:10.0.0.1", "a.b:.rc"], ["a.b.c:7", "a:b.c"]],
  ["*.*", ["a.b", "a.b:c.d"], ["a", "a.b.c", "a:b.c.d"]],
  ["shop:7.*", ["shop:7.paid", "shop:7.paid:ann.lee"], ["shop:7.paid.late"]],
  ["a.>", ["a.b", "a.b.c"], ["a", "b.c", "ab.c"]],
  ["*.b.>", ["a.b.c", "x.b.c.d"], ["a.b", "b.c", "a.c.d"]],
  ["session.*.agent.*.state", ["session.1.agent.7.state"], ["session.1.agent.state", "session.1.agent.7.state.x"]],
  ["sent:*", ["sent:1", "sent:a:b", "sent:*", "sent:1.x", "sent:.x"], ["sent:", "sent", "sentx:1", "a.sent:1"]],
  ["a:*.x", ["a:1.x"], ["a:1.2.x", "a:.x"]],
  ["s.*.temp", ["s.aa:bb.temp"], ["s.aa:b.b.temp"]],
  ["a:b:*", ["a:b:c", "a:b:c:d"], ["a:b:", "a:b", "a:c:b"]],
  ["message.sent:*.>", ["message.sent:1.x"], ["message.sent:1", "message.sent.x"]],
  [":*", [":*"], [":x"]],
  ["a*", ["a*"], ["ab", "a"]],
  ["a>", ["a>"], ["ab"]],
  ["two words", ["two words"], ["two", "words"]],
];

Deno.test("a filter matches the topics of the grammar, alone and in a tree", () => {
  for (const [filter, matches, others] of TABLE) {
    const tree = new FilterTree<string>();
    tree.add(filter, "it");
    for (const topic of [...matches, ...others]) {
      const expected = matches.includes(topic);
      assert.equal(compileFilter(filter)(topic), expected, `${filter} alone against ${JSON.stringify(topic)}`);
      assert.equal(tree.match(topic).has("it"), expected, `${filter} in a tree against ${JSON.stringify(topic)}`);
    }
  }
});

Deno.test("an invalid filter is refused, and the error suggests a valid one", () => {
  const refused: [filter: string, why: RegExp][] = [
    ["", /the filter "" is empty: to match every event, use >/],
    ["a..b", /"a..b" has an empty segment.*use \*/],
    [".", /empty segment/],
    ["a.", /empty segment/],
    [">.a", /">.a" has > before its end/],
    ["a.>.b", /> before its end: > stands last/],
    [">.>", /> before its end/],
    ["a".repeat(1001), /^the filter "a{20}\.\.\." has 1001 characters/],
  ];
  for (const [filter, why] of refused) {
    const isRefusal = (error: unknown) => error instanceof FilterError && why.test(error.message);
    assert.throws(() => checkFilter(filter), isRefusal);
    assert.throws(() => compileFilter(filter), isRefusal);
    assert.throws(() => new FilterTree().add(filter, 1), isRefusal);
    assert.throws(() => filterCovers(">", filter), isRefusal);
    assert.throws(() => compileFilters([..."abcdefgh", filter]), isRefusal);
  }
  assert(compileFilter("a".repeat(1000))("a".repeat(1000)));
});

Deno.test("a wildcard of MQTT or of a shell is refused with the filter that the user means, unless it is escaped", () => {
  for (
    const [text, meant] of [
      ["home/#", "home.>"],
      ["home/+/lamp", "home.*.lamp"],
      ["home.+", "home.*"],
      ["#/lamp", "*.lamp"],
      ["/home/+", "%.home.*"],
      ["color*", "color.>"],
      ["*color", "color.>"],
    ]
  ) {
    const hasRemedy = ({ message }: Error) => message.endsWith(`'${meant}', or '\\${text}' for a topic of that name`);
    assert.throws(() => unescapeFilter(text), hasRemedy, text);
    assert.equal(unescapeFilter(`\\${text}`), text);
  }
  for (const text of ["c++", "issue#7", "a.*.b:*", "\\a"]) assert.equal(unescapeFilter(text), text);
});

/** Matches by a regular expression, a second implementation of the grammar. */
function naiveMatch(filter: string, topic: string): boolean {
  if (filter === "*" || filter === ">") return true;
  const pattern = filter.split(".").map((segment, i, all) => {
    if (segment === "*") return i === all.length - 1 ? "[^.]*(?::.*)?" : "[^.]*";
    if (segment === ">" && i === all.length - 1) return ".*";
    const literal = (text: string) => text.replace(/[^\w]/gu, "\\$&");
    const id = i === all.length - 1 ? ".+" : "[^.]+";
    return /.:\*$/.test(segment) ? literal(segment.slice(0, -1)) + id : literal(segment);
  });
  return new RegExp(`^${pattern.join("\\.")}$`, "s").test(topic);
}

const segment = fc.oneof(
  fc.constantFrom("a", "b", "ab", "*", "a:*", "a:b:*", "b:*", "a:1", "a:b:1", "a:", ":1", ":*", "a>", "*a"),
  fc.string({ unit: fc.constantFrom("a", ":", "*", "b"), minLength: 1, maxLength: 4 }),
);
const topics = fc.array(fc.oneof(segment, fc.constant(">")), { minLength: 1, maxLength: 5 }).map((parts) =>
  parts.join(".")
);
const filters = fc.tuple(fc.array(segment, { maxLength: 4 }), fc.oneof(segment, fc.constant(">")))
  .map(([parts, last]) => [...parts, last].join("."));

Deno.test("property: tree, compiled filter and a naive matcher agree", async () => {
  await fc.assert(
    fc.property(
      fc.array(filters, { maxLength: 20 }),
      fc.array(topics, { minLength: 1, maxLength: 10 }),
      (filters, topics) => {
        const tree = new FilterTree<number>();
        filters.forEach((filter, i) => tree.add(filter, i));
        for (const topic of topics) {
          const expected = filters.flatMap((filter, i) => naiveMatch(filter, topic) ? [i] : []);
          assert.deepEqual([...tree.match(topic)].sort((a, b) => a - b), expected, topic);
          assert.deepEqual(filters.flatMap((filter, i) => compileFilter(filter)(topic) ? [i] : []), expected, topic);
        }
      },
    ),
    { numRuns: 2000 },
  );
});

Deno.test("property: a tree keeps the filters that are not deleted, and is empty in the end", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(filters, fc.nat(3)), { maxLength: 20 }),
      topics,
      fc.nat(19),
      (entries, topic, kept) => {
        const tree = new FilterTree<number>();
        for (const [filter, value] of entries) tree.add(filter, value);
        const held = new Set(entries.map(([filter, value]) => JSON.stringify([filter, value])));
        const [left, gone] = [entries.slice(0, kept), entries.slice(kept)];
        for (const [filter, value] of gone) {
          assert.equal(tree.delete(filter, value), held.delete(JSON.stringify([filter, value])));
        }
        const still = left.filter(([filter, value]) => held.has(JSON.stringify([filter, value])));
        const expected = new Set(still.filter(([filter]) => naiveMatch(filter, topic)).map(([, value]) => value));
        assert.deepEqual(tree.match(topic), expected);
        for (const [filter, value] of still) tree.delete(filter, value);
        assert.equal(tree.match(topic).size, 0);
        assert.equal(tree.size, 0);
      },
    ),
  );
});

/** Returns all texts of 1 to `length` segments. */
function joinSegments(segments: readonly string[], length: number): string[] {
  if (length === 0) return [];
  return [...segments, ...joinSegments(segments, length - 1).flatMap((rest) => segments.map((s) => `${s}.${rest}`))];
}

Deno.test("a filter covers another one exactly if it matches each topic that the other one matches", () => {
  // The topics have names that no filter has, and one more segment than any filter.
  const topics = joinSegments(["a", "z", "a:", "a:1", "a:z", "a:1:z"], 3);
  const closed = joinSegments(["a", "*", "a:", "a:1", "a:*", "a:1:*"], 2);
  const filters = [...closed, ">", ...closed.filter((filter) => !filter.includes(".")).map((filter) => `${filter}.>`)];
  const matched = filters.map((filter) => new Set(topics.filter(compileFilter(filter))));
  for (const [i, wide] of filters.entries()) {
    for (const [j, narrow] of filters.entries()) {
      assert.equal(filterCovers(wide, narrow), matched[j].isSubsetOf(matched[i]), `${wide} and ${narrow}`);
    }
  }
});

Deno.test("a value under several filters is found once", () => {
  const tree = new FilterTree<string>();
  for (const filter of ["a.*", "a.>", "a.b", "*"]) tree.add(filter, "it");
  assert.deepEqual([...tree.match("a.b")], ["it"]);
  tree.delete("a.*", "it");
  assert.deepEqual([...tree.match("a.b")], ["it"]);
});

Deno.test("a tree deletes nothing for a filter or a value that it lacks", () => {
  const tree = new FilterTree<string>();
  for (const filter of ["a.b.c", "a.b.d"]) tree.add(filter, "it");
  for (const filter of ["a", "a.b", "a.x.c", "a.b.x", "a.b.c.d", "*"]) assert(!tree.delete(filter, "it"), filter);
  assert(!tree.delete("a.b.c", "other"));
  assert.deepEqual([tree.size, [...tree.match("a.b.c")]], [2, ["it"]]);
});

Deno.test("a value that loses one of the filters * and > keeps the other", () => {
  for (const [lost, kept] of [["*", ">"], [">", "*"]]) {
    const tree = new FilterTree<string>();
    for (const filter of [lost, kept]) tree.add(filter, "it");
    assert(tree.delete(lost, "it"));
    assert.deepEqual([...tree.match("a.b")], ["it"]);
    assert(tree.delete(kept, "it"));
    assert.deepEqual([tree.size, tree.match("a.b").size], [0, 0]);
  }
});

/** Filters of different shapes. Each bit of a filter's index makes one of its first segments `*` or `a`. */
function manyShapes(bits: number, rest: (index: number) => string): string[] {
  return Array.from({ length: 1 << bits }, (_, index) => {
    const first = Array.from({ length: bits }, (_, bit) => (index >> bit) & 1 ? "*" : "a");
    return [...first, rest(index)].join(".");
  });
}

Deno.test("a filter is refused when it has several wildcards and more than 12 parts", () => {
  const ten = "a.".repeat(10);
  for (const filter of [`${ten}*.*`, `${ten.repeat(9)}*.>`, "a:b:c:d:e:f:g:h:i:*.n:*", `*.${ten}a*.:*`]) {
    checkFilter(filter);
  }
  for (const filter of [`${ten}*.a.*`, `*.*.${ten}>`, `*.${ten}n:*`, "a:b:c:d:e:f:g:h:i:j:k:*.*"]) {
    const message =
      /has 13 parts between dots and colons, but a filter with more than one \* may have only 12: use one \*, or end/;
    assert.throws(() => checkFilter(filter), { name: "FilterError", message }, filter);
  }
});

Deno.test("a tree finds each value once among filters of many shapes", () => {
  const filters = manyShapes(12, (index) => `${index % 7}`);
  const tree = new FilterTree<string>();
  filters.forEach((filter, index) => {
    tree.add(filter, "all");
    if (index % 1001 === 0) tree.add(filter, `${index}`);
  });
  const topic = `${"a.".repeat(12)}0`;
  assert.deepEqual(tree.match(topic), new Set(["all", "0", "1001", "2002", "3003", "4004"]));
  assert.deepEqual(tree.match(`${"a.".repeat(11)}b.0`), new Set(["all", "3003", "4004"]));
  assert(compileFilters(filters)(topic));
  assert(!compileFilters(filters)(`${topic}.x`));
});
