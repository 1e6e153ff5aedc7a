/** `createPubSub` over a bus and over a Spoke. */
import assert from "node:assert/strict";
import { MemoryBus, wrapBus } from "../../../lib/backends/mod.ts";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { createPubSub, filter, map, pipe, Repeater } from "../../../lib/spoke/pubsub/mod.ts";
import { openBus } from "../../../mod.ts";
import { ServedDirectory } from "../../servers/hub/served_directory.ts";
import { until, within } from "../../support/deadline.ts";
import { pruneDirectory } from "../../support/prune.ts";

interface Events {
  said: [room: string, payload: { n: number }];
  value: [payload: unknown];
  reset: [];
}

const SOURCES = {
  "a bus": (hub: { readonly url: string }, token?: string) => openBus(hub.url.replace("http", "ws"), { token }),
  "a Spoke": (hub: { readonly url: string }, token?: string) => new Spoke(hub.url.replace("http", "ws"), { token }),
};

async function take<Value>(values: AsyncIterator<Value>, count: number): Promise<Value[]> {
  const taken = [];
  while (taken.length < count) taken.push((await within(values.next(), "a payload")).value);
  return taken;
}

for (const [name, open] of Object.entries(SOURCES)) {
  Deno.test(`an id matches only itself in a PubSub over ${name}`, async () => {
    await using hub = await ServedDirectory.start();
    await using source = await open(hub);
    const pubSub = createPubSub<Events>(source);
    const ids = ["alice@example.com", "Living Room", "a..b", "*", ""];
    const rooms = ids.map((id) => pubSub.subscribe("said", id));
    await Promise.all(rooms.map(({ ready }) => ready));
    for (const base of [0, 10]) for (const [n, id] of ids.entries()) await pubSub.publish("said", id, { n: base + n });
    for (const [n, room] of rooms.entries()) assert.deepEqual(await take(room, 2), [{ n }, { n: 10 + n }]);
  });

  Deno.test(`a PubSub over ${name} keeps more pending events than a Repeater's 1,024`, async () => {
    await using bus = new MemoryBus();
    await using served = await serveHub(bus, { port: 0 });
    await using source = await open(served);
    const pubSub = createPubSub<Events>(source);
    const [slow, fast] = [pubSub.subscribe("value"), pubSub.subscribe("value")];
    await Promise.all([slow.ready, fast.ready]);
    const first = take(slow, 1);
    const values = Array.from({ length: 1500 }, (_, n) => n);
    await Promise.all(values.map((value) => pubSub.publish("value", value)));
    await take(fast, values.length);
    assert.deepEqual([...await first, ...await take(slow, values.length - 1)], values);
  });

  Deno.test(`payloads pass unchanged between a PubSub over ${name} and one over the directory`, async () => {
    await using hub = await ServedDirectory.start();
    await using source = await open(hub);
    const [near, far] = [createPubSub<Events>(wrapBus(hub.bus)), createPubSub<Events>(source)];
    const values = ["red", "12", 12, "", "null", null, false, [], { text: "é\n" }];
    for (const pubSub of [near, far]) for (const value of values) await pubSub.publish("value", value);
    for (const pubSub of [near, far]) {
      assert.deepEqual(await take(pubSub.subscribe("value", { from: "start" }), 18), [...values, ...values]);
    }
  });

  Deno.test(`a PubSub over ${name} reports refusals, also through operators`, async () => {
    await using hub = await ServedDirectory.start({ tokens: await Tokens.parse("secret ann sub=reset") });
    await using source = await open(hub, "secret");
    const pubSub = createPubSub<Events>(source);
    await assert.rejects(pubSub.publish("reset"), /may not publish/);
    await assert.rejects(pubSub.subscribe("value").ready, /may not subscribe/);
    await assert.rejects(pipe(pubSub.subscribe("said", "a"), map(({ n }) => n)).next(), /may not subscribe/);
  });

  Deno.test(`a PubSub over ${name} reports a gap`, async () => {
    await using hub = await ServedDirectory.start();
    await using source = await open(hub);
    const pubSub = createPubSub<Events>(source);
    const { id } = await pubSub.publish("value", 1);
    for (const value of [2, 3]) await pubSub.publish("value", value);
    await pruneDirectory(hub.path, { keep: 1 });
    await assert.rejects(take(pubSub.subscribe("value", { from: { after: id } }), 1), /were removed/);
    const gaps: Error[] = [];
    const lenient = pubSub.subscribe("value", { from: { after: id }, onGap: (gap) => gaps.push(gap) });
    assert.deepEqual([await take(lenient, 1), gaps.length], [[3], 1]);
  });

  Deno.test(`a subscription of a PubSub over ${name} is cancelled while it waits, and before it is read`, async () => {
    await using hub = await ServedDirectory.start();
    await using source = await open(hub);
    const pubSub = createPubSub<Events>(source);
    const [waiting, unread] = [pubSub.subscribe("value"), pubSub.subscribe("reset")];
    const next = waiting.next();
    await Promise.all([waiting.ready, unread.ready]);
    await within(Promise.all([waiting.return(), unread.return()]), "the end");
    assert.equal((await next).done, true);
    await until("the end of the subscriptions", async () => {
      return /^ollie_subscriptions 0$/m.test(await (await fetch(`${hub.url}/metrics`)).text());
    });
  });
}

Deno.test("a PubSub returns a typed Repeater for Yoga's operators", async () => {
  await using bus = await openBus("mem:");
  const pubSub = createPubSub<Events>(bus);
  const said = pubSub.subscribe("said", "kitchen");
  assert(said instanceof Repeater);
  await said.ready;
  for (const n of [1, 2, 3, 4]) await pubSub.publish("said", "kitchen", { n });
  const even = pipe(said, map(({ n }) => n), filter((n) => n % 2 === 0));
  assert.deepEqual(await take(even, 2), [2, 4]);
  // @ts-expect-error -- the id is missing
  pubSub.subscribe("said");
  // @ts-expect-error -- `n` is a number
  await pubSub.publish("said", "kitchen", { n: "1" });
});
