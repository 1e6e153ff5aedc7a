import assert from "node:assert/strict";
import * as fc from "fast-check";
import {
  formatName,
  mayBeCopiedByLink,
  mayHaveHeaders,
  parseName,
  parseNameTime,
  parseNameTopic,
  toSortKey,
} from "../../../lib/backends/store/event_name.ts";
import { isNewer } from "../../../lib/core/event/event.ts";

const NS = 1_777_777_777_123_456_789n;

Deno.test("the name of an event is a time in the format of `date --iso-8601=ns`, and the topic", () => {
  assert.equal(formatName(NS, "color"), "2026-05-03T03:09:37,123456789+00:00_color");
  assert.equal(formatName(NS, "a/b_c"), "2026-05-03T03:09:37,123456789+00:00_a%2Fb_c");
  assert.equal(formatName(NS, "a/b_c", "linked"), "2026-05-03T03:09:37,123456789Z_a%2Fb_c");
  assert(mayBeCopiedByLink(formatName(NS, "n", "linked")) && !mayBeCopiedByLink(formatName(NS, "n")));
  assert(!mayBeCopiedByLink(formatName(NS, "Z_Z_Z_Z_Z_Z_Z_Z_Z_Z_Z_Z_Z_Z_Z_Z_Z_Z_Z_Z_Z_Z_")));
});

Deno.test("a name shows whether files accompany the event", () => {
  const shown = (["published", "headed", "linked"] as const).map((origin) => {
    const name = formatName(NS, "n", origin);
    return [name.slice(29), mayBeCopiedByLink(name), mayHaveHeaders(name)];
  });
  assert.deepEqual(shown, [["+00:00_n", false, false], ["+0000_n", false, true], ["Z_n", true, true]]);
});

Deno.test("a name is parsed in all formats that scripts write", () => {
  const time = "2026-05-03T03:09:37.123456789Z";
  const names: [name: string, topic: string][] = [
    ["2026-05-03T03:09:37,123456789+00:00_color", "color"],
    ["2026-05-03T03:09:37,123456789+0000_color", "color"],
    ["2026-05-03T03:09:37.123456789Z_color", "color"],
    ["2026-05-03T03:09:37,123456789+00:00_a_b", "a_b"],
    ["2026-05-03T03:09:37,123456789+00:00_two words", "two words"],
    ["2026-05-03T03:09:37,123456789+00:00_a\nb", "a\nb"],
    ["2026-05-03T03:09:37,123456789+00:00_a%2Fb", "a/b"],
    ["2026-05-03T03:09:37,123456789+00:00_100%", "100%"],
    ["2026-05-03T03:09:37,123456789+00:00_", ""],
    ["2026-05-03T03:09:37,123456789+00:00___x", "__x"],
  ];
  for (const [name, topic] of names) assert.deepEqual(parseName(name), { time, topic }, name);
  assert.equal(parseName("2026-05-03T03:09:37.5Z_a")?.time, "2026-05-03T03:09:37.500000000Z");
  assert.equal(parseName("2026-05-03T03:09:37+00:00_a")?.time, "2026-05-03T03:09:37.000000000Z");
});

Deno.test("the names of other files are not parsed", () => {
  const others = [
    "README",
    "",
    "_",
    "_color",
    ".hidden",
    "color",
    "2026-05-03_color",
    "2026-05-03T03:09:37,123456789+00:00",
    "2026-05-03T03:09:37,123456789+02:00_color",
    "2026-13-03T03:09:37,123456789+00:00_color",
    "2026-05-03T24:09:37,123456789+00:00_color",
    "2026-05-03T03:09:37,+00:00_color",
    "2026-05-03T03:09:37,1234567890+00:00_a",
    "x2026-05-03T03:09:37,123456789+00:00_color",
    "2026-05-03 03:09:37,123456789+00:00_color",
  ];
  for (const name of others) assert.equal(parseName(name), undefined, name);
});

Deno.test("property: a parsed name has the time and the topic that it was made of", async () => {
  await fc.assert(
    fc.property(fc.bigInt(0n, 253_402_300_799_999_999_999n), fc.string({ unit: "grapheme" }), (moment, topic) => {
      const read = parseName(formatName(moment, topic));
      assert.equal(read?.topic, topic.toWellFormed());
      assert.equal(parseNameTopic(formatName(moment, `a_${topic}`)), `a_${read.topic}`);
      assert.equal(BigInt(Date.parse(read.time.slice(0, 23) + "Z")), moment / 1_000_000n);
    }),
  );
});

Deno.test("names are sorted by their times in any format", () => {
  const ordered = [
    "2026-05-03T03:09:36.9Z_z",
    "2026-05-03T03:09:37Z_b",
    "2026-05-03T03:09:37,000000001+00:00_b",
    "2026-05-03T03:09:37.1Z_a",
    "2026-05-03T03:09:37.110000000Z_a",
    "2026-05-03T03:09:37,123456789+0000_b",
    "2026-05-03T03:09:37,123456789+00:00_c",
    "2026-05-03T03:09:37.2Z_a",
  ];
  const times = ordered.toReversed().sort((a, b) => toSortKey(a) < toSortKey(b) ? -1 : 1).map(parseNameTime);
  assert.deepEqual(times, times.toSorted());
  assert(toSortKey(ordered[3]) > toSortKey(ordered[2]));
});

Deno.test("property: `ls`, cursors and clients sort events in the same order", async () => {
  // There are few moments, so that some events have the same.
  const moment = fc.oneof(fc.bigInt(0n, 10n ** 19n), fc.bigInt(0n, 2n));
  const name = fc.tuple(moment, fc.constantFrom("a", "B"), fc.constantFrom("published", "headed", "linked"))
    .map(([moment, topic, origin]) => formatName(moment, topic, origin));
  await fc.assert(fc.property(fc.array(name, { maxLength: 30 }), (names) => {
    const sorted = names.toSorted();
    for (let i = 1; i < sorted.length; i++) {
      const [before, after] = [sorted[i - 1], sorted[i]];
      assert.equal(toSortKey(after) > toSortKey(before), before !== after);
      assert.equal(
        isNewer({ id: after, time: parseNameTime(after) }, { id: before, time: parseNameTime(before) }),
        before !== after,
      );
    }
  }));
});
