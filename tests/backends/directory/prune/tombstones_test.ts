import assert from "node:assert/strict";
import { topicOfName } from "../../../../lib/backends/directory/names/name.ts";
import { keyOf, lastOf } from "../../../../lib/backends/directory/names/lists.ts";
import { Tombstones } from "../../../../lib/backends/directory/prune/tombstones.ts";
import type { Position } from "../../../../mod.ts";
import { nameAt } from "../bus_files.ts";

/** Returns a position after an event, or before all, with some events that were received after it. */
function place(after: string | undefined, ...seen: string[]): Position {
  return { after: after === undefined ? undefined : keyOf(after), seen: seen.map(keyOf) };
}

/** Returns the last missed event of a topic, or of all topics. */
async function missed(
  tombstones: Tombstones,
  place: Position,
  topic?: string,
  there: readonly string[] = [],
): Promise<string | undefined> {
  const wants = (name: string) => topic === undefined || topicOfName(name) === topic;
  const names = new Set(there);
  return lastOf(await tombstones.missedSince(place, wants, (name) => names.has(name)));
}

Deno.test("a position has missed the last removed event that it does not include", async () => {
  const [a, b, c, d] = [0, 1, 2, 3].map((at) => nameAt(at));
  const tombstones = Tombstones.NONE.withRemoved([a, b, c]);
  assert.equal(await missed(Tombstones.NONE, place(undefined)), undefined);
  assert.equal(await missed(tombstones, place(undefined)), c);
  assert.equal(await missed(tombstones, place(a)), c);
  assert.equal(await missed(tombstones, place(c)), undefined);
  assert.equal(await missed(tombstones, place(d)), undefined);
  assert.equal(await missed(tombstones, place(undefined, a, b, c)), undefined);
  assert.equal(await missed(tombstones, place(a, b, c, d)), undefined);
  // The event came late, and was removed before it was received.
  assert.equal(await missed(tombstones, place(undefined, a, c)), b);
  assert.equal(await missed(tombstones, place(undefined, a, b)), c);
  assert.equal(await missed(tombstones, { ...place(undefined), gone: keyOf(c) }), undefined);
  assert.equal(await missed(tombstones, { ...place(undefined), gone: keyOf(b) }), c);
});

Deno.test("a position has not missed events of other topics, or events that still exist", async () => {
  const rare = nameAt(0, "rare");
  const often = Array.from({ length: 100 }, (_, i) => nameAt(1 + i, "often"));
  const tombstones = Tombstones.NONE.withRemoved([rare, ...often]);
  assert.equal(await missed(tombstones, place(rare), "rare"), undefined);
  assert.equal(await missed(tombstones, place(undefined), "rare"), rare);
  assert.equal(await missed(tombstones, place(rare), "often"), often.at(-1));
  assert.equal(await missed(tombstones, place(undefined), "rare", [rare]), undefined);
  // A killed process had announced the events, but not removed them.
  const going = Tombstones.NONE.withAnnounced(often);
  assert.equal(await missed(going, place(undefined), "often", often), undefined);
  assert.equal(await missed(going, place(undefined), "often", often.slice(50)), often[49]);
});

Deno.test("fifty thousand tombstones are kept by name, so a position that includes them has missed nothing", async () => {
  const often = Array.from({ length: 48_000 }, (_, i) => nameAt(1 + i, "often"));
  const topics = Array.from({ length: 2000 }, (_, i) => nameAt(100_000 + i, `topic.${i}`));
  let tombstones = Tombstones.NONE.withRemoved([nameAt(0, "rare")]);
  for (const names of [often, topics]) {
    for (let at = 0; at < names.length; at += 700) tombstones = tombstones.withRemoved(names.slice(at, at + 700));
  }
  tombstones = Tombstones.parse(tombstones.text);
  assert(tombstones.text.length < 1_000_000);
  assert.equal(await missed(tombstones, place(undefined, nameAt(0, "rare"), ...often, ...topics)), undefined);
  assert.equal(await missed(tombstones, place(often[20_000], ...often.slice(20_001), ...topics)), undefined);
  assert.equal(await missed(tombstones, place(often[20_000], ...often.slice(20_002), ...topics)), often[20_001]);
  assert.equal(await missed(tombstones, place(undefined, ...often.slice(1)), "often"), often[0]);
  assert.equal(await missed(tombstones, place(undefined), "often", often.slice(1)), often[0]);
});

Deno.test("older tombstones are reduced to two for each topic, and the oldest topics share a single one", async () => {
  const rare = nameAt(0, "rare");
  const often = Array.from({ length: 70_000 }, (_, i) => nameAt(1 + i, "often"));
  let tombstones = Tombstones.NONE.withRemoved([rare]);
  for (let at = 0; at < often.length; at += 10_000) tombstones = tombstones.withRemoved(often.slice(at, at + 10_000));
  assert(tombstones.text.length < 1_000_000);
  // The same applies if the position lists the event among those that were received.
  for (const had of [place(rare), place(undefined, rare)]) {
    assert.equal(await missed(tombstones, had, "rare"), undefined);
  }
  assert.equal(await missed(tombstones, place(undefined), "rare"), rare);
  assert.equal(await missed(tombstones, place(rare), "other"), undefined);
  assert.equal(await missed(tombstones, place(often[69_998]), "often"), often[69_999]);
  assert.equal(await missed(tombstones, place(often[69_998], often[69_999]), "often"), undefined);
  assert.equal(await missed(tombstones, place(often[30_000], ...often.slice(30_001)), "often"), undefined);
  assert.equal(await missed(tombstones, place(undefined, ...often), "often"), undefined);
  // Of those that are not recorded by name, only the last two are known.
  const [{ last }] = JSON.parse(tombstones.text).topics.filter(({ topic }: { topic: string }) => topic === "often");
  const index = often.indexOf(last);
  assert(index > 0 && index < 30_000, last);
  assert.equal(await missed(tombstones, place(undefined, ...often.slice(index)), "often"), last);
  assert.equal(await missed(tombstones, place(undefined, ...often.slice(index - 1)), "often"), undefined);

  const topics = Array.from({ length: 70_000 }, (_, i) => nameAt(1_000_000 + i, `topic.${i}`));
  for (let at = 0; at < topics.length; at += 10_000) tombstones = tombstones.withRemoved(topics.slice(at, at + 10_000));
  assert(tombstones.text.length < 3_000_000);
  const until = await missed(tombstones, place(nameAt(900_000)), "rare");
  assert(until !== undefined);
  const untilIndex = topics.indexOf(until);
  assert(untilIndex > 0 && untilIndex < 20_000, `${untilIndex}`);
  assert.equal(await missed(tombstones, place(until), "rare"), undefined);
  assert.equal(await missed(tombstones, place(until), `topic.${untilIndex}`), undefined);
  assert.equal(await missed(tombstones, place(until), `topic.${untilIndex + 1}`), topics[untilIndex + 1]);
});

Deno.test("a process learns of each topic whose events were removed, however many others were removed since", () => {
  const removeAll = (tombstones: Tombstones, names: readonly string[]) => {
    for (let at = 0; at < names.length; at += 1000) tombstones = tombstones.withRemoved(names.slice(at, at + 1000));
    return tombstones;
  };
  const often = Array.from({ length: 100_000 }, (_, i) => nameAt(i, "often"));
  // One of them is a late event of a topic whose last removed event is known.
  const [known, ...rare] = [nameAt(4, "rare"), nameAt(1, "rare"), nameAt(2, "rare.2"), nameAt(3, "rare.3")];
  const earlier = removeAll(Tombstones.NONE, [known, ...often.slice(0, 40_000)]);
  const later = removeAll(earlier, [...rare, ...often.slice(40_000)]);
  const news = new Set(later.since(earlier));
  assert(rare.every((name) => news.has(name)));
  assert(news.has(often[99_999]));
  assert([known, ...often.slice(0, 40_000)].every((name) => !news.has(name)));
  assert.equal(news.size, later.since(earlier).length);
  assert.deepEqual(later.since(later), []);
});

Deno.test("the tombstones stay small if a publisher uses long topics that all differ", async () => {
  const letters = () =>
    Array.from(crypto.getRandomValues(new Uint8Array(190)), (n) => String.fromCharCode(97 + n % 26));
  const names = Array.from({ length: 20_000 }, (_, i) => nameAt(i, letters().join("")));
  let tombstones = Tombstones.NONE;
  for (let at = 0; at < names.length; at += 5000) tombstones = tombstones.withRemoved(names.slice(at, at + 5000));
  assert(tombstones.text.length < 4_000_000, `${tombstones.text.length} characters`);
  const [last = ""] = names.slice(-1);
  assert.equal(await missed(tombstones, place(names[15_000], ...names.slice(15_001, -1)), topicOfName(last)), last);
  assert.equal(await missed(tombstones, place(names[15_000], ...names.slice(15_001)), topicOfName(last)), undefined);
});

Deno.test("with `pruned` of an earlier release, a subscriber gets a gap error even if it has received all events", async () => {
  const often = Array.from({ length: 10 }, (_, i) => nameAt(i, "often"));
  const text = JSON.stringify({ format: "ollie pruned 1", going: [], gone: often.slice(5), thinned: often[4] });
  const tombstones = Tombstones.parse(text);
  assert.equal(await missed(tombstones, place(often[4], ...often.slice(5))), undefined);
  assert.equal(await missed(tombstones, place(often[3], ...often.slice(5))), often[9]);
});

Deno.test("tombstones survive being written and parsed, and other text is refused", async () => {
  const names = [nameAt(0, "two words"), nameAt(1, "line\nbreak"), nameAt(2, '"quoted"')];
  const tombstones = Tombstones.NONE.withRemoved(names.slice(0, 2)).withAnnounced(names.slice(2));
  const read = Tombstones.parse(tombstones.text);
  assert.equal(read.text, tombstones.text);
  assert.deepEqual(read.announced, names.slice(2));
  assert.equal(await missed(read, place(names[0])), names[2]);
  for (
    const text of [
      "",
      "null",
      "[]",
      "{}",
      '{"format":"ollie pruned 3","going":[],"gone":[]}',
      tombstones.text.slice(0, 50),
    ]
  ) {
    assert.throws(() => Tombstones.parse(text), /it does not begin with "ollie pruned 1"/);
  }
  assert.throws(() => Tombstones.parse('{"format":"ollie pruned 1","going":[1],"gone":[]}'), /it lacks names/);
  assert.throws(
    () => Tombstones.parse('{"format":"ollie pruned 1","going":[],"gone":[],"until":1}'),
    /it lacks a name/,
  );
  for (const more of ['"packs":[{"last":"x"}]', '"packs":[null]', '"topics":[{"topic":"x","last":1}]', '"topics":{}']) {
    assert.throws(
      () => Tombstones.parse(`{"format":"ollie pruned 2","going":[],"gone":[],${more}}`),
      /it lacks packed names/,
    );
  }
});

Deno.test("a record with more names than Ollie writes is refused", () => {
  const record = (count: number) => {
    return JSON.stringify({
      format: "ollie pruned 1",
      going: [],
      gone: Array.from({ length: count }, () => nameAt(0)),
    });
  };
  assert.equal(Tombstones.parse(record(10_000)).latest.length, 10_000);
  assert.throws(() => Tombstones.parse(record(100_000)), { name: "TombstonesError" });
  const pack = { last: nameAt(0), names: "0.0.a" };
  const packs = JSON.stringify({ format: "ollie pruned 2", going: [], gone: [], packs: Array(100).fill(pack) });
  assert.throws(() => Tombstones.parse(packs), { name: "TombstonesError" });
});
