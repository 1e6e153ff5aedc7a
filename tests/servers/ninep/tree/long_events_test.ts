/** Fids that wait for a turn to format a long event. The test's clock ends each turn at once. */
import assert from "node:assert/strict";
import { type EventHead, MemoryBus, RawEvent } from "../../../../lib/backends/mod.ts";
import { isTurnOver } from "../../../../lib/platform/async/fair_share.ts";
import { FidEventStream, LARGE_PAYLOAD_BYTES } from "../../../../lib/servers/ninep/tree/event.ts";
import { until, within } from "../../../support/deadline.ts";
import { steppedClock } from "../../../support/turns.ts";
import { openMode } from "../requests.ts";

const TOPICS = Array.from({ length: 20 }, (_, index) => `t${index}`);
const PAYLOAD = new Uint8Array(LARGE_PAYLOAD_BYTES + 1);

/** Returns a bus in memory with a catalog, which reads an event again by a function. */
function createBus(read: (head: EventHead) => RawEvent | undefined): MemoryBus {
  const catalog = { read: (head: EventHead) => Promise.resolve(read(head)) };
  return Object.defineProperty(new MemoryBus(), "catalog", { value: catalog });
}

/** Opens a fid for each filter, and publishes a long event on each topic. Returns each fid's record or error. */
async function readLongEvents(bus: MemoryBus, filters = TOPICS): Promise<string[]> {
  const format = { formatRecord: ({ topic }: RawEvent) => new TextEncoder().encode(topic), checkRequest() {} };
  using fids = new DisposableStack();
  const answers = [];
  for (const filter of filters) {
    const fid = await FidEventStream.open({ bus, counters: { subscriptions: 0 } }, format, openMode({ read: true }));
    fids.defer(() => fid.close());
    fid.write({ data: new TextEncoder().encode(filter), done() {}, fail: assert.ifError });
    const { promise, resolve } = Promise.withResolvers<string>();
    answers.push(promise);
    fid.read({
      offset: 0n,
      count: 100,
      backpressure: () => undefined,
      answer: (data) => resolve(new TextDecoder().decode(data)),
      fail: (error) => resolve(Object(error).code),
    });
    await until("the subscription", () => fid.filters !== undefined);
  }
  using _clock = steppedClock(3);
  while (!isTurnOver());
  for (const topic of new Set(filters)) bus.publish(topic, PAYLOAD);
  return await within(Promise.all(answers), "the answers");
}

Deno.test("each fid receives its long event from a bus that cannot read it again", async () => {
  await using bus = new MemoryBus();
  assert.deepEqual(await readLongEvents(bus), TOPICS);
});

Deno.test("16 long events wait in memory, however many fids share them, and further ones are read again", async () => {
  const reread: string[] = [];
  await using bus = createBus((head) => (reread.push(head.topic), new RawEvent({ ...head, payload: PAYLOAD })));
  const filters = [...TOPICS, ...TOPICS.slice(0, 16)];
  for (let round = 0; round < 2; round++) {
    assert.deepEqual(await readLongEvents(bus, filters), filters);
    assert.deepEqual(reread.splice(0), TOPICS.slice(16));
  }
});

Deno.test("a fid gets a gap if its long event is removed while it waits", async () => {
  await using bus = createBus(() => undefined);
  assert.deepEqual(await readLongEvents(bus), [...TOPICS.slice(0, 16), "gap", "gap", "gap", "gap"]);
});
