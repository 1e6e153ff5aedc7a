import assert from "node:assert/strict";
import { topicOfName } from "../../../../lib/backends/directory/names/name.ts";
import { type Searcher, SharedSearch } from "../../../../lib/backends/directory/names/shared_search.ts";
import { compileFilters } from "../../../../lib/filter/filter.ts";
import { steppedClock } from "../../../support/turns.ts";
import { nameAt } from "../bus_files.ts";

const names = Array.from({ length: 3000 }, (_, i) => nameAt(i, `user.${i % 7}.${i % 2 === 0 ? "even" : "odd"}`));

function searcher(...filters: string[]): Searcher {
  const matches = compileFilters(filters);
  return { filters, matches: (name) => matches(topicOfName(name)) };
}

Deno.test("subscriptions that search at the same time find what each would find by itself, and read the list once", async () => {
  let reads = 0;
  const search = new SharedSearch({
    end: names.length,
    from: (position) => {
      reads++;
      return names.slice(position);
    },
  });
  const searches = Array.from({ length: 500 }, (_, i) => ({
    start: i * 37 % 2900,
    subscription: searcher(...["user.1.even", "user.*.odd", "user.5.>", ">", "other"].slice(i % 5, i % 5 + 1 + i % 3)),
  }));
  const found = await Promise.all(searches.map(({ start, subscription }) => search.find(start, subscription)));
  for (const [i, { start, subscription }] of searches.entries()) {
    assert.deepEqual(found[i], names.slice(start).filter(subscription.matches));
  }
  assert.equal(reads, 1);
});

Deno.test("if a subscription ends during its search, others with the same filters find their events", async () => {
  const search = SharedSearch.in(names);
  const { filters, matches } = searcher("user.3.odd");
  let looks = 0;
  const ending: Searcher = {
    filters,
    matches(name) {
      if (++looks === 100) throw new Error("it has ended");
      return matches(name);
    },
  };
  const found = await Promise.all([search.find(10, ending), search.find(10, { filters, matches })]);
  assert.deepEqual(found[1], names.slice(10).filter(matches));
  looks = 0;
  await assert.rejects(search.find(10, ending), /it has ended/);
});

Deno.test("a search near the end of a list does not wait for one with thousands of filters", async () => {
  using _clock = steppedClock(0.1);
  const search = SharedSearch.in(names);
  const many = searcher(...Array.from({ length: 2000 }, (_, i) => `user.*.${i}`), "user.3.odd");
  const ended: string[] = [];
  const results = await Promise.all([
    search.find(0, many).finally(() => ended.push("many filters")),
    search.find(2000, searcher("user.3.odd")).finally(() => ended.push("near")),
  ]);
  assert.deepEqual(ended, ["near", "many filters"]);
  assert.deepEqual(results[0].slice(-results[1].length), results[1]);
});

Deno.test("a search finds names that were added while it waited for its turn, and skips those that the list has dropped", async () => {
  const some = names.slice(0, 1000);
  let dropped = 0;
  const search = new SharedSearch({
    get end() {
      return some.length;
    },
    from: (position) => some.slice(Math.max(position, dropped)),
  });
  const found = [search.find(0, searcher("user.1.>")), search.find(100, searcher("user.2.>"))];
  some.push(...names.slice(1000, 1100));
  dropped = 500;
  assert.deepEqual(await Promise.all(found), [
    names.slice(500, 1100).filter(searcher("user.1.>").matches),
    names.slice(500, 1100).filter(searcher("user.2.>").matches),
  ]);
});
