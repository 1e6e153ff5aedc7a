import assert from "node:assert/strict";
import { ArrivalLog, UnreadArrivals } from "../../../../lib/backends/directory/arrivals/log.ts";

Deno.test("a subscription that is a few events behind passes only those, however many others the log has", () => {
  const log = new ArrivalLog();
  const unread = new UnreadArrivals(log);
  for (let i = 0; i < 10_000; i++) {
    const position = log.push(`${i}`);
    if (i % 1000 === 0) unread.add(position);
  }
  assert.equal(unread.position, 0);
  unread.skipTo(1001);
  assert.deepEqual(unread.names, ["2000", "3000", "4000", "5000", "6000", "7000", "8000", "9000"]);
  const passed = [];
  for (let name; (name = unread.first) !== undefined; unread.shift()) passed.push(name);
  assert.deepEqual(passed, ["2000", "3000", "4000", "5000", "6000", "7000", "8000", "9000"]);
  assert.equal(unread.position, Infinity);
});

Deno.test("a subscription that is far behind passes each of its events once, also those added meanwhile", () => {
  const log = new ArrivalLog();
  const unread = new UnreadArrivals(log);
  const wanted: string[] = [];
  const passed: string[] = [];
  const isWanted = (name: string) => Number(name) % 2 === 0;
  for (let i = 0; i < 9000; i++) {
    const position = log.push(`${i}`);
    if (isWanted(`${i}`)) {
      unread.add(position);
      wanted.push(`${i}`);
    }
    // It reads one event while three arrive.
    if (i % 3 > 0 || unread.first === undefined) continue;
    if (isWanted(unread.first)) passed.push(unread.first);
    unread.shift();
    log.trim([unread]);
  }
  assert.deepEqual([...passed, ...unread.names.filter(isWanted)], wanted);
  for (let name; (name = unread.first) !== undefined; unread.shift()) if (isWanted(name)) passed.push(name);
  assert.deepEqual(passed, wanted);
  unread.add(log.push("9000"));
  assert.deepEqual(unread.names, ["9000"]);
});
