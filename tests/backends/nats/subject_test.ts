import assert from "node:assert/strict";
import * as fc from "fast-check";
import {
  coversSubject,
  filtersToSubjects,
  filterToSubjects,
  hasExactSubjects,
  mergeSubjects,
  subjectsOverlap,
  subjectToTopic,
  topicToSubject,
} from "../../../lib/backends/nats/subject.ts";
import { checkTopic } from "../../../lib/core/event/topic.ts";
import { compileFilter, filterCovers } from "../../../lib/core/filter/filter.ts";

function isTopic(text: string): boolean {
  try {
    checkTopic(text);
    return true;
  } catch {
    return false;
  }
}

/** Segments that are special in a subject, or look like its escapes. */
const SEGMENTS = ["a", "b", "a:1", "a:", ":", ":a", "a:b:1", "a:>", "a:%", "*:1", "1", "%", "%>", "a*", "a%3A1", "%3A"];

const segment = fc.oneof(fc.constantFrom("a", "b", "a:1"), fc.constantFrom(...SEGMENTS));

function joinSegments(segments: fc.Arbitrary<string>, maxLength: number): fc.Arbitrary<string> {
  return fc.array(segments, { minLength: 1, maxLength }).map((segments) => segments.join("."));
}

const topics = joinSegments(segment, 4);

/** The subjects of topics, and any that other programs may publish to. */
const subjects = fc.oneof(
  topics.map((topic) => topicToSubject("p", topic)),
  joinSegments(fc.oneof(segment, fc.constantFrom("a:", ":")), 5).map((tokens) => `p.${tokens}`),
);

const filters = fc.tuple(joinSegments(fc.oneof(segment, fc.constantFrom("*", "*", "a:*", "a:b:*")), 3), fc.boolean())
  .map(([filter, isOpen]) => isOpen ? `${filter}.>` : filter);

/** Returns all filters that put wildcards in the place of a topic's segments. */
function listMatchingFilters(topic: string): string[] {
  let heads = [""];
  const complete: string[] = [];
  for (const segment of topic.split(".")) {
    const ids = Array.from(segment.matchAll(/:/g), ({ index }) => `${segment.slice(0, index)}:*`);
    complete.push(...heads.flatMap((head) => [">", "*", ...ids].map((last) => head + last)));
    heads = heads.flatMap((head) => [segment, "*", ...ids].map((next) => `${head}${next}.`));
  }
  return [...complete, ...heads.map((head) => head.slice(0, -1))].filter((filter) => compileFilter(filter)(topic));
}

Deno.test("property: each topic can be read back from its subject, which is valid", async () => {
  const text = fc.string({ unit: "grapheme", minLength: 1, maxLength: 20 });
  await fc.assert(
    fc.property(joinSegments(fc.oneof(segment, text), 5).filter(isTopic), (topic) => {
      const subject = topicToSubject("a.b", topic);
      assert.equal(subjectToTopic("a.b", subject), topic);
      for (const token of subject.split(".")) assert.doesNotMatch(token, /^[*>]?$|\s/);
    }),
    { numRuns: 500 },
  );
});

Deno.test("property: the subjects of each filter that matches an event select it, whoever has published it", async () => {
  await fc.assert(
    fc.property(subjects, (subject) => {
      for (const filter of listMatchingFilters(subjectToTopic("p", subject))) {
        assert(filterToSubjects("p", filter).some((wide) => coversSubject(wide, subject)), filter);
      }
    }),
    { numRuns: 300 },
  );
});

Deno.test("property: the subjects of several filters include those of each, and do not overlap", async () => {
  await fc.assert(
    fc.property(fc.array(filters, { minLength: 1, maxLength: 5 }), subjects, fc.nat(5), (filters, subject, max) => {
      const selected = filtersToSubjects("p", filters, max);
      for (const one of selected) assert.deepEqual(selected.filter((other) => subjectsOverlap(one, other)), [one]);
      if (!filters.some((filter) => compileFilter(filter)(subjectToTopic("p", subject)))) return;
      assert(selected.some((wide) => coversSubject(wide, subject)));
      assert(coversSubject(mergeSubjects(selected[0], ...selected), subject));
    }),
    { numRuns: 1000 },
  );
});

Deno.test("property: exact subjects select only the topics of their filter", async () => {
  await fc.assert(
    fc.property(filters, fc.array(topics, { minLength: 50, maxLength: 50 }), (filter, topics) => {
      if (!hasExactSubjects("p", filter)) return;
      const selected = filterToSubjects("p", filter);
      for (const topic of topics) {
        const isSelected = selected.some((wide) => coversSubject(wide, topicToSubject("p", topic)));
        assert.equal(isSelected, compileFilter(filter)(topic), topic);
      }
    }),
    { numRuns: 200 },
  );
});

Deno.test("the first colon of a topic is a token of its subject", () => {
  for (
    const [topic, subject] of [
      ["color", "p.color"],
      ["order.placed:42", "p.order.placed:.:.42"],
      ["mail:ann@example.com", "p.mail:.:.ann@example.com"],
      ["clock:12:30", "p.clock:.:.12:30"],
      ["room:Living%20Room", "p.room:.:.Living%20Room"],
      ["file:.profile", "p.file:.:.%.profile"],
      ["a.:b", "p.a.%:.:.b"],
      ["key:>", "p.key:.:.%>"],
    ]
  ) assert.equal(topicToSubject("p", topic), subject);
});

Deno.test("a subject from another program has the topic that it looks like, unless it has a stray colon", () => {
  for (const topic of ["color", "50%", "%2A", "x%2Ey", "%20", "a*"]) {
    assert.equal(subjectToTopic("a", `a.${topic}`), topic);
  }
  assert.equal(subjectToTopic("a", "a.order.placed:42"), "order.placed%3A42");
  assert.equal(subjectToTopic("a", "a.order.:.42"), "order.%3A.42");
});

Deno.test("common filters have exact subjects", () => {
  for (
    const [filter, ...subjects] of [
      ["color", "p.color"],
      ["*", "p.>"],
      ["chat:*", "p.chat:.:.>"],
      ["chat.>", "p.chat.>"],
      ["order.placed:*", "p.order.placed:.:.>"],
      ["order.*", "p.order.*", "p.order.*.:.>"],
      ["a.*.b.>", "p.a.*.b.>", "p.a.*.:.*.b.>"],
      ["a.*.b.*.c", "p.a.*.b.*.c", "p.a.*.:.*.b.*.c", "p.a.*.b.*.:.*.c"],
    ]
  ) {
    assert.deepEqual(filtersToSubjects("p", [filter]), subjects);
    assert(hasExactSubjects("p", filter), filter);
  }
});

Deno.test("filters become few subjects, which neither overlap nor are too long", () => {
  const repeat = (count: number, format: (at: number) => string) =>
    Array.from({ length: count }, (_, at) => format(at));
  for (
    const [filters, subjects] of [
      [["*", "color"], ["p.>"]],
      [["a:*.b"], ["p.a:.:.*.b"]],
      [["a.*.>"], ["p.a.*.>"]],
      [["a.*.*"], ["p.a.*.*", "p.a.*.*.*.>"]],
      [["a.*", "a.b", "c"], ["p.a.*", "p.a.*.:.>", "p.c"]],
      [["x.a.*", "x.*.b"], ["p.x.*.*", "p.x.*.*.*.>"]],
      [["a.>", "a.*.c", "b.>"], ["p.a.>", "p.b.>"]],
      [["a\r\nPUB x 1", "b c"], ["p.a%0D%0APUB%20x%201", "p.b%20c"]],
      [["\u2003".repeat(900)], ["p.>"]],
      [repeat(16, (at) => `n${at}.*`), repeat(16, (at) => `p.n${at}.*`).flatMap((one) => [one, `${one}.:.>`])],
      [repeat(17, (at) => `a.n${at}:*`), ["p.a.>"]],
      [repeat(17, (at) => `n${at}`), ["p.>"]],
      [[], []],
    ] as const
  ) assert.deepEqual(filtersToSubjects("p", filters), subjects);
});

Deno.test("property: one subject covers another as filters do", async () => {
  const pattern = fc.tuple(fc.array(fc.constantFrom("a", "b", "*"), { minLength: 1, maxLength: 3 }), fc.boolean())
    .map(([tokens, open]) => ["p", ...tokens, ...open ? [">"] : []].join("."));
  await fc.assert(fc.property(pattern, pattern, (wide, narrow) => {
    assert.equal(coversSubject(wide, narrow), filterCovers(wide, narrow));
  }));
});
