import assert from "node:assert/strict";
import { BusEvent } from "../../../lib/bus/event/event.ts";
import { RecentEvents } from "../../../lib/backends/nats/stream/shared_consumer.ts";

const MEBIBYTE = 1024 * 1024;

/** Returns an event with a number in its stream. */
function event(sequence: number, bytes = 0) {
  return { sequence, what: new BusEvent({ id: `${sequence}`, time: "", topic: "n", payload: new Uint8Array(bytes) }) };
}

Deno.test("recent events are found by position and by sequence", () => {
  const recent = new RecentEvents(10);
  assert.deepEqual([recent.base, recent.start, recent.end], [10, 0, 0]);
  assert.deepEqual([11, 14, 20].map((sequence) => recent.push(event(sequence))), [0, 1, 2]);
  assert.deepEqual([0, 1, 2].map((position) => recent.at(position).sequence), [11, 14, 20]);
  const positions = [[10, 0], [11, 1], [13, 1], [14, 2], [20, 3]];
  for (const [sequence, position] of positions) assert.equal(recent.positionAfter(sequence), position);
});

Deno.test("the oldest events are dropped beyond 8 MiB, and the others keep their positions", () => {
  const recent = new RecentEvents(0);
  for (let i = 0; i < 100; i++) assert.equal(recent.push(event(i + 1, MEBIBYTE)), i);
  assert.deepEqual([recent.start, recent.end, recent.base], [93, 100, 93]);
  assert.equal(recent.at(93).sequence, 94);
  assert.equal(recent.positionAfter(95), 95);
});

Deno.test("the last event stays, however long it is", () => {
  const recent = new RecentEvents(0);
  recent.push(event(1));
  recent.push(event(2, 10 * MEBIBYTE));
  assert.deepEqual([recent.start, recent.end, recent.base], [1, 2, 1]);
});
