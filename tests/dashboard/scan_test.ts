/** The dashboard's count of stored and live events, against a real hub. */
import assert from "node:assert/strict";
import { parseHubAddress } from "../../lib/backends/hub/address.ts";
import { SqliteBus } from "../../lib/backends/mod.ts";
import { Matches } from "../../lib/dashboard/events/matches.ts";
import type { PageEvent } from "../../lib/dashboard/events/ring.ts";
import { Scan, type ScanOptions } from "../../lib/dashboard/events/scan.ts";
import { readStored } from "../../lib/dashboard/events/stored.ts";
import { formatEpochMs } from "../../lib/platform/time/clock.ts";
import { serveHub } from "../../lib/servers/hub/mod.ts";
import { temporaryDirectory } from "../support/temporary.ts";

const at = (second: number) => formatEpochMs(Date.UTC(2020, 0, 1, 0, 0, second));

/** Serves 300 events, each on its own topic. Each third one has the text `needle`. */
async function serveEvents(getTime = at) {
  await using stack = new AsyncDisposableStack();
  const bus = stack.use(new SqliteBus(`${stack.use(temporaryDirectory()).path}/bus.db`));
  const publish = async (index: number): Promise<PageEvent> => {
    const [topic, line] = [`row:${index}`, index % 3 === 0 ? "needle" : "hay"];
    return { ...await bus.publish(topic, line, { time: getTime(index) }), topic, line };
  };
  const events = await Promise.all(Array.from({ length: 300 }, (_, index) => publish(index)));
  const address = parseHubAddress(stack.use(await serveHub(bus, { port: 0 })).url.replace("http", "ws"));
  const createScan = (options: Partial<ScanOptions<Matches>> = {}) =>
    new Scan({
      read: (...request) => readStored(address, ...request),
      selection: { filters: [">"], texts: ["needle"], matches: ({ line }) => line.includes("needle") },
      createTally: () => new Matches(false),
      getHubTime: () => formatEpochMs(Date.now()),
      onStored() {},
      onStateChange() {},
      ...options,
    });
  const resources = stack.move();
  return { address, events, createScan, [Symbol.asyncDispose]: () => resources.disposeAsync() };
}

const ORDERS = {
  "in order": at,
  "newest first": (index: number) => at(300 - index),
  "with one date": () => at(0),
  "before an import of older ones": (index: number) => at(index === 0 ? 1000 : index),
};

for (const [name, getTime] of Object.entries(ORDERS)) {
  Deno.test(`a scan of events that were published ${name} is exact only if it has read them all`, async () => {
    await using hub = await serveEvents(getTime);
    const scan = hub.createScan();
    await scan.readLast(299);
    const [, countedSince] = scan.uncounted ?? assert.fail("the count is exact");
    const counted = hub.events.filter(({ line, time }) => line === "needle" && Date.parse(time) >= countedSince);
    assert.equal(scan.tally.count, counted.length);
    await scan.readAll();
    assert.deepEqual([scan.tally.count, scan.tally.topicCount, scan.uncounted], [100, 100, undefined]);
    const whole = hub.createScan();
    await whole.readLast(300);
    assert.deepEqual([whole.tally.count, whole.uncounted], [100, undefined]);
  });
}

Deno.test("a scan counts a period exactly, however many events lie around it", async () => {
  await using hub = await serveEvents();
  const scan = hub.createScan({ period: { since: at(30), until: at(60) } });
  await scan.readLast(40);
  assert.deepEqual([scan.tally.count, scan.uncounted], [10, undefined]);
});

Deno.test("an event that is both stored and live is counted once, whichever comes first", async () => {
  await using hub = await serveEvents();
  const scan: Scan<Matches> = hub.createScan({
    read(...request) {
      scan.addReceived(hub.events[294], true);
      return readStored(hub.address, ...request);
    },
  });
  await scan.readAll();
  scan.addReceived(hub.events[297], true);
  assert.equal(scan.tally.count, 100);
  scan.addReceived({ ...hub.events[297], id: "new" }, true);
  assert.equal(scan.tally.count, 101);
});

Deno.test("a scan that is stopped keeps the higher of its counts, and names the events that it has left out", async () => {
  await using hub = await serveEvents();
  let stopAt = "";
  const scan: Scan<Matches> = hub.createScan({ onStored: ({ time }) => time === stopAt && scan.stop() });
  await scan.readLast(60);
  stopAt = at(30);
  await scan.readAll();
  assert.deepEqual([scan.tally.count, scan.uncounted], [20, [-Infinity, Date.parse(at(239)) + 1]]);
  stopAt = at(150);
  await scan.readAll();
  assert.deepEqual([scan.tally.count, scan.uncounted?.[0], scan.isRunning], [51, Date.parse(at(150)), false]);
});

Deno.test("an expired event leaves the count, the topics and the plot", () => {
  const matches = new Matches(true);
  const deadlines = { 1: undefined, 2: 1e15, 900: 0 };
  for (const [value, deadline] of Object.entries(deadlines)) {
    const line = `{"type":"t","id":"","payload":${value}}`;
    matches.add({ topic: `t${value}`, time: at(Number(value)), line, deadline });
  }
  assert(matches.dropExpired());
  const { count, topicCount, values } = matches;
  assert.deepEqual([count, topicCount, values?.numberCount, values?.max, values?.last?.value], [2, 2, 2, 2, 2]);
  assert.deepEqual(values?.listPoints().map(({ value }) => value), [1, 2]);
});
