/** The rate of acknowledged jobs, from counts at different times. */
import assert from "node:assert/strict";
import { DoneRates } from "../../../lib/hub/dashboard/groups.ts";

Deno.test("the rate is the mean of the last ten seconds", () => {
  const rates = new DoneRates();
  assert.equal(rates.add("g", 100, 0), 0);
  assert.equal(rates.add("g", 120, 2000), 10);
  assert.equal(rates.add("other", 7, 2000), 0);
  for (const time of [4000, 6000, 8000, 10_000]) rates.add("g", 120, time);
  assert.equal(rates.add("g", 120, 12_000), 0);
});

Deno.test("the rate begins again if a group is created again", () => {
  const rates = new DoneRates();
  rates.add("g", 100, 0);
  assert.equal(rates.add("g", 5, 1000), 0);
  assert.equal(rates.add("g", 6, 2000), 1);
});
