/** The rates of events and of acknowledged jobs. */
import assert from "node:assert/strict";
import { CompletionRates, LiveRate } from "../../lib/dashboard/rates.ts";

Deno.test("LiveRate counts the events of the last whole second", () => {
  const rate = new LiveRate();
  for (const second of [100, 100, 100, 101, 102]) rate.add(second);
  assert.deepEqual([101, 102, 104].map((second) => rate.getRate(second)), [3, 1, 0]);
});

Deno.test("the rate is the mean of the last ten seconds", () => {
  const rates = new CompletionRates();
  assert.equal(rates.add("g", 100, 0), 0);
  assert.equal(rates.add("g", 120, 2000), 10);
  assert.equal(rates.add("other", 7, 2000), 0);
  for (const time of [4000, 6000, 8000, 10_000]) rates.add("g", 120, time);
  assert.equal(rates.add("g", 120, 12_000), 0);
});

Deno.test("the rate begins again if a group is created again", () => {
  const rates = new CompletionRates();
  rates.add("g", 100, 0);
  assert.equal(rates.add("g", 5, 1000), 0);
  assert.equal(rates.add("g", 6, 2000), 1);
});
