/** Which events of a hub's bus a subscription returns, and where it ends. */
import assert from "node:assert/strict";
import {
  DirectoryBus,
  HubBus,
  MemoryBus,
  type RawPublishOptions,
  type RawSubscribeOptions,
} from "../../../lib/backends/mod.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { LocalHub } from "../../servers/hub/local_hub.ts";
import { getTime, ScriptedHub } from "../../servers/hub/scripted_hub.ts";
import { within } from "../../support/deadline.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Reads a subscription to its end. */
async function readAll(bus: HubBus, options: RawSubscribeOptions): Promise<string[]> {
  const read = async () => {
    const texts = [];
    for await (const event of bus.subscribe("n.>", { ...REJECT_ON_LOSS, ...options })) texts.push(event.text());
    return texts;
  };
  return await within(read(), "the end of the subscription");
}

Deno.test("a subscription asks again for the same events if it reconnects before the first", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  for (
    const [options, asked] of [
      [{ from: "latest" }, { replay: "latest" }],
      [{ from: { since: getTime(5) } }, { since: getTime(5) }],
      [{ from: { last: 2 }, until: "now" }, { replay: 2, until: "now" }],
      [{ from: "start", until: { before: getTime(9) } }, { replay: "all", until: getTime(9) }],
    ] as const
  ) {
    await using subscription = bus.subscribe("n", { ...REJECT_ON_LOSS, ...options });
    for (let i = 0; i < 2; i++) {
      const peer = await hub.next();
      const { payload, ref } = await peer.expect("__subscribe");
      assert.deepEqual(payload, { topic: ["n"], ...asked, via: true });
      // A hub on a remote bus answers before it has sent an event.
      peer.send({ type: "__subscribed", payload: { topic: ["n"], ref } });
      await subscription.ready;
      peer.close();
    }
  }
});

Deno.test("a subscription that reconnects during a replay resumes after the last event, with the same end", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  for (const from of ["latest", { since: getTime(1) }] as const) {
    await using subscription = bus.subscribe("n", { ...REJECT_ON_LOSS, from, until: "now" });
    const peer = await hub.next();
    const first = await peer.expect("__subscribe");
    peer.send({ type: "__position", payload: { ref: first.ref, position: "p0", end: "p3" } });
    peer.replay(first, 1, 2);
    assert.deepEqual(await takeTexts(subscription, 2), ["1", "2"]);
    peer.close();
    const again = await hub.next();
    const second = await again.expect("__subscribe");
    assert.deepEqual(second.payload, { topic: ["n"], after: "p2", end: "p3", via: true, until: "now" });
    again.replay(second, 3);
    again.send({ type: "__ended", payload: { topic: ["n"], ref: second.ref } });
    assert.deepEqual(await takeTexts(subscription, 1), ["3"]);
    assert.deepEqual(await subscription.next(), { done: true, value: undefined });
    await within(again.closed, "the end of the connection");
  }
});

Deno.test("a subscription without a filter ends if it has an end", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  await using subscription = bus.subscribe([], { ...REJECT_ON_LOSS, until: "now" });
  assert.equal((await within(subscription.next(), "the end")).done, true);
});

Deno.test("a HubBus returns the selected events of a directory, also through a second hub", async () => {
  using directory = temporaryDirectory();
  await using stored = new DirectoryBus(directory.path);
  const times = [];
  for (const [i, topic] of ["n.a", "n.b", "n.a", "m", "n.c"].entries()) {
    times.push((await stored.publish(topic, `${i}`)).time);
  }
  await using near = await LocalHub.start(directory.path);
  await using far = await LocalHub.start(near.wsUrl);
  for (const { wsUrl } of [near, far]) {
    await using bus = new HubBus(wsUrl);
    assert.deepEqual(await readAll(bus, { from: "start", until: "now" }), ["0", "1", "2", "4"]);
    assert.deepEqual(await readAll(bus, { from: "latest", until: "now" }), ["1", "2", "4"]);
    assert.deepEqual(await readAll(bus, { from: { last: 2 }, until: "now" }), ["2", "4"]);
    assert.deepEqual(await readAll(bus, { from: { since: times[2] }, until: "now" }), ["2", "4"]);
    assert.deepEqual(await readAll(bus, { from: "start", until: { before: times[2] } }), ["0", "1"]);
    assert.deepEqual(await readAll(bus, { from: "now", until: "now" }), []);
  }
});

/** A bus that records with which options events are published. */
class RecordingBus extends MemoryBus {
  readonly options: (RawPublishOptions | undefined)[] = [];

  override publish(topic: string, payload: Uint8Array | string, options?: RawPublishOptions) {
    this.options.push(options);
    return super.publish(topic, payload, options);
  }
}

Deno.test("a HubBus sends and receives headers, and sends the time of a copy", async () => {
  await using memory = new RecordingBus();
  await using served = await serveHub(memory, { port: 0 });
  await using bus = new HubBus(served.url.replace("http", "ws"));
  await using subscription = bus.subscribe("n", REJECT_ON_LOSS);
  await subscription.ready;
  await bus.publish("n", "1.0", { headers: { "Content-Type": "text/plain" }, time: getTime(1) });
  const { value } = await subscription.next();
  assert.deepEqual(value?.headers, { "content-type": "text/plain" });
  assert.equal(value.text(), "1.0");
  assert.equal(memory.options[0]?.time, getTime(1));
  await assert.rejects(bus.publish("n", "", { headers: { "a b": "" } }), /"a b" is not the name of a header/);
});

Deno.test("a subscription from now until now asks for no events when it reconnects", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  await using subscription = bus.subscribe("n", { ...REJECT_ON_LOSS, until: "now" });
  const peer = await hub.next();
  const { payload, ref } = await peer.expect("__subscribe");
  peer.send({ type: "__position", payload: { ref, position: "p0" } });
  await subscription.ready;
  peer.close();
  assert.deepEqual((await (await hub.next()).expect("__subscribe")).payload, payload);
});

Deno.test("a subscription has a gap when it is cut off among the retained events of a hub without positions", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  await using subscription = bus.subscribe("n", { ...REJECT_ON_LOSS, from: "retained" });
  const peer = await hub.next();
  const { ref } = await peer.expect("__subscribe");
  peer.send({ type: "__position", payload: { ref } }, { type: "n", payload: 1, at: "1", time: getTime(1), ref });
  assert.deepEqual(await takeTexts(subscription, 1), ["1"]);
  peer.close();
  assert.deepEqual(await (await hub.next()).accept(), { topic: ["n"], replay: 0, via: true });
  await assert.rejects(within(subscription.next(), "the error"), /events may have been missed/);
});
