/** The rates of events and of acknowledged jobs. */
import assert from "node:assert/strict";
import { DoneRates, Seconds } from "../../../lib/hub/dashboard/rates.ts";

Deno.test("Seconds counts events by the second, without the current one", () => {
  const seconds = new Seconds(4, 100);
  seconds.advance(100, true);
  seconds.add(100);
  seconds.add(100);
  seconds.advance(101, true);
  seconds.add(101);
  assert.deepEqual(seconds.list(), [undefined, undefined, undefined, 2]);
  seconds.advance(102, true);
  assert.deepEqual(seconds.list(), [undefined, undefined, 2, 1]);
  seconds.advance(105, true);
  assert.deepEqual(seconds.list(), [1, 0, 0, 0]);
});

Deno.test("seconds without a connection are undefined until their events have come", () => {
  const seconds = new Seconds(4, 100);
  seconds.advance(100, true);
  for (let second = 101; second <= 103; second++) seconds.advance(second, false);
  seconds.advance(104, true);
  assert.deepEqual(seconds.list(), [0, undefined, undefined, undefined]);
  seconds.add(102);
  seconds.add(99);
  seconds.add(90);
  seconds.add(105);
  assert.deepEqual(seconds.list(), [0, undefined, 1, undefined]);
});

Deno.test("Seconds starts again when the clock jumps", () => {
  const seconds = new Seconds(4, 100);
  seconds.advance(100, true);
  seconds.add(100);
  seconds.advance(90, true);
  seconds.advance(101, true);
  assert.deepEqual(seconds.list(), [undefined, undefined, undefined, 1]);
  seconds.advance(1_000_000, true);
  assert.deepEqual(seconds.list(), [0, 0, 0, 0]);
});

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
