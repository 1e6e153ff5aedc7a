/** The rates of events and of acknowledged jobs. */
import assert from "node:assert/strict";
import { CompletionRates, computeTopicRates } from "../../lib/dashboard/rates.ts";

const createSeconds = (length: number, count: number, coverage: number) =>
  Array.from({ length }, () => ({ counts: new Map(count === 0 ? [] : [["color", count]]), coverage }));

Deno.test("the rate of a topic is the mean of the last ten seconds", () => {
  assert.equal(computeTopicRates([...createSeconds(55, 5, 1), ...createSeconds(5, 0, 1)]).get("color"), 2.5);
});

Deno.test("time that was not counted does not lower the rate of a topic", () => {
  const seconds = [...createSeconds(58, 0, 0), ...createSeconds(1, 3, 0.5), ...createSeconds(1, 6, 1)];
  assert.equal(computeTopicRates(seconds).get("color"), 6);
});

Deno.test("the rate is the mean of the last ten seconds", () => {
  const rates = new CompletionRates();
  assert.equal(rates.add("g", 100, 0), undefined);
  assert.equal(rates.add("g", 120, 2000), 10);
  assert.equal(rates.add("other", 7, 2000), undefined);
  for (const time of [4000, 6000, 8000, 10_000]) rates.add("g", 120, time);
  assert.equal(rates.add("g", 120, 12_000), 0);
});

Deno.test("the rate begins again if a group is created again", () => {
  const rates = new CompletionRates();
  rates.add("g", 100, 0);
  assert.equal(rates.add("g", 5, 1000), undefined);
  assert.equal(rates.add("g", 6, 2000), 1);
});
