/** A read that prune overtakes reports a gap, wherever the tombstone of its missed events lies. */
import assert from "node:assert/strict";
import { HubBus, type RawBus, type RawSubscribeOptions } from "../../../lib/backends/mod.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { subscribeResumably } from "../../../lib/servers/shared/resumable_subscription.ts";
import type { GapError } from "../../../mod.ts";
import { within } from "../../support/deadline.ts";
import { testOnLocalStores as test } from "./local_store.ts";

/** Publishes more events than a subscription reads ahead. */
async function publishBacklog(bus: RawBus): Promise<void> {
  await bus.publishBatch(Array(260).fill({ topic: "backlog", payload: "" }));
}

/** Publishes events. The topic of each is its payload without digits. */
async function publish(bus: RawBus, ...payloads: string[]): Promise<void> {
  for (const payload of payloads) await bus.publish(payload.replace(/\d/, ""), payload);
}

/** Takes one event. Returns a function that reads on up to `end`, and returns all but the backlog. */
async function beginRead(bus: RawBus, options: RawSubscribeOptions): Promise<() => Promise<string>> {
  const found: string[] = [];
  const onGap = ({ topics }: GapError) => found.push(`GAP(${topics})`);
  const events = bus.subscribe(">", { from: "start", onGap, ...options });
  await events.next();
  const readRest = async () => {
    for await (const event of events) {
      if (event.topic !== "backlog") found.push(event.text());
      if (event.topic === "end") break;
    }
    return found.join(" ");
  };
  return () => within(readRest(), "the rest of the events");
}

test("a subscriber that catches up gets a gap, although it has the later events in memory", async (bus, prune) => {
  await publishBacklog(bus);
  await publish(bus, "order1", "other");
  let saved: string | undefined;
  const cursor = { load: () => saved, save: (text: string) => void (saved = text) };
  const reads = [await beginRead(bus, { cursor }), await beginRead(bus, {})];
  await publish(bus, "order2", "order3", "end");
  await prune({ filter: "order", keep: 1 });
  for (const readRest of reads) assert.equal(await readRest(), "other GAP(order) order3 end");
});

test("a read gets no gap when the events that it has passed are removed", async (bus, prune) => {
  await publish(bus, "order1");
  await publishBacklog(bus);
  const reads = [await beginRead(bus, { resumable: true }), await beginRead(bus, { until: "now" })];
  await publish(bus, "end");
  await prune({ filter: "order", keep: 0 });
  assert.deepEqual([await reads[0](), await reads[1]()], ["end", ""]);
});

test("a read by date reports an event that was removed together with one after its end time", async (bus, prune) => {
  await publishBacklog(bus);
  await publish(bus, "order1");
  const { time } = await bus.publish("other", "");
  await publishBacklog(bus);
  await publish(bus, "order2");
  const readRest = await beginRead(bus, { until: { before: time } });
  await prune({ filter: "order", keep: 0 });
  assert.equal(await readRest(), "GAP(order)");
});

test("a hub hands no replay over to its recent events before the gap", async (bus, prune) => {
  await publishBacklog(bus);
  await publish(bus, "order1", "other");
  // The replay waits after its first event, as it does for a slow client.
  const pruned = Promise.withResolvers<void>();
  const subscribe = bus.subscribe.bind(bus);
  bus.subscribe = (filters, options) => {
    const events = subscribe(filters, options);
    const next = events.next.bind(events);
    let calls = 0;
    const nextAfterPrune = () => calls++ === 1 ? pruned.promise.then(next) : next();
    return options?.from === "start" ? Object.assign(events, { next: nextAfterPrune }) : events;
  };
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using client = new HubBus(hub.url.replace("http", "ws"));
  await using live = client.subscribe("end");
  await live.ready;
  const readRest = await beginRead(client, {});
  await publish(bus, "order2", "order3", "end");
  await live.next();
  await prune({ filter: "order", keep: 1 });
  pruned.resolve();
  assert.equal(await readRest(), "other GAP(order) order3 end");
});

test("a server reports a gap to a client that resumes a read of the stored events", async (bus, prune) => {
  await publish(bus, "first", "order1", "other1");
  const request = { filters: [">"], from: "start", until: "now" } as const;
  const before = subscribeResumably(bus, request, {});
  await before.next();
  const { position: after = "", end } = before;
  await before.return();
  await publish(bus, "other2", "order2");
  await prune({ filter: "order", keep: 0 });
  const found: string[] = [];
  const resumed = subscribeResumably(bus, { ...request, from: { after }, end }, { onGap: () => found.push("GAP") });
  for (let next; !(next = await resumed.next()).done;) found.push(next.value.text());
  assert.deepEqual(found, ["other1", "GAP"]);
});
