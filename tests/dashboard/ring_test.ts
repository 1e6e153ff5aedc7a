import assert from "node:assert/strict";
import { EventRing } from "../../lib/dashboard/events/ring.ts";

const event = (order: number, length = 1) => ({ id: `${order}`, topic: "a", time: "", line: "x".repeat(length) });
const orders = (ring: EventRing) => ring.list().map(({ id }) => Number(id));

Deno.test("a Ring keeps the latest events, by number and size, and returns how many it dropped", () => {
  const ring = new EventRing(3, 10);
  assert.deepEqual([1, 2, 3, 4].map((order) => ring.push(event(order))), [0, 0, 0, 1]);
  assert.deepEqual(orders(ring), [2, 3, 4]);
  assert.equal(ring.push(event(5, 9)), 2);
  assert.deepEqual(orders(ring), [4, 5]);
  assert.equal(ring.push(event(6, 100)), 2);
  assert.deepEqual(orders(ring), [6]);
  assert.equal(ring.push(event(7)), 1);
  assert.deepEqual(orders(ring), [7]);
});

Deno.test("a Ring keeps the latest events however many there were", () => {
  const ring = new EventRing(3, 1000);
  for (let order = 0; order < 100; order++) ring.push(event(order));
  assert.deepEqual(orders(ring), [97, 98, 99]);
  ring.clear();
  assert.deepEqual([orders(ring), ring.size], [[], 0]);
});

Deno.test("a Ring keeps the latest events by date, each once", () => {
  const ring = new EventRing(3, 1000);
  for (const [id, time] of [[5, "b"], [6, "b"], [5, "b"], [9, "c"], [1, "a"], [6, "b"]] as const) {
    ring.insertByDate({ ...event(id), time });
  }
  assert.deepEqual(orders(ring), [5, 6, 9]);
});
