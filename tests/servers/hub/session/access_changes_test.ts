/** A client loses a permission while the hub is at work for it. */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { MemoryBus, RawEvent } from "../../../../lib/backends/mod.ts";
import { yieldToEventLoop } from "../../../../lib/platform/async/event_loop.ts";
import { Access, ClientLimiter } from "../../../../lib/servers/hub/mod.ts";
import { until } from "../../../support/deadline.ts";
import { steppedClock } from "../../../support/turns.ts";
import { GivenBus } from "../given_bus.ts";
import { LocalClient, openHub, toTopic } from "../local_client.ts";

const allow = (...subscribe: string[]) => new Access({ name: "ann", filters: { subscribe }, work: true });

Deno.test("a client receives no event of a filter that it loses, at whichever step of its subscription", async () => {
  // The hub takes several turns to check, to add and to recheck so many filters.
  const topic = ["it", "hr", ...Array.from({ length: 70 }, (_, index) => `room.${index}`)];
  using _clock = steppedClock(1);
  await using bus = new MemoryBus();
  await using hub = await openHub(bus, { limiter: new ClientLimiter({ cpu: 100 }) });
  for (let firstDelay = 0; firstDelay < 12; firstDelay++) {
    for (let secondDelay = 0; secondDelay < 5; secondDelay++) {
      const client = await LocalClient.connectRenewing(hub, allow("room.*", "it", "hr"));
      const hasFilter = (filter: string) => [...client.connection.filters].includes(filter);
      client.say("__subscribe", { topic });
      for (let turn = 0; turn < firstDelay; turn++) await yieldToEventLoop();
      const first = hub.changeAccess(client, allow("room.*", "hr"));
      for (let turn = 0; turn < secondDelay; turn++) await yieldToEventLoop();
      const keptFilter = hasFilter("it");
      const second = hub.changeAccess(client, allow("room.*", "it"));
      for (let turn = 0; turn < 6; turn++) await Promise.all([bus.publish("hr", ""), yieldToEventLoop()]);
      await Promise.all([first, second]);

      const description = `changes after ${firstDelay} and ${secondDelay} turns`;
      assert(!(await client.settle()).map(toTopic).includes("hr"), description);
      assert(!hasFilter("hr"), description);
      if (keptFilter) assert(hasFilter("it"), `an outdated check has revoked a filter: ${description}`);
      hub.removeConnection(client);
    }
  }
});

const createEvent = (topic: string) =>
  new RawEvent({ id: topic, time: "2026-05-08T12:34:56.123456789Z", topic, payload: new Uint8Array() });

Deno.test("a replay drops the event that waits for a slow client when the client loses its filter", async () => {
  await using bus = new GivenBus();
  await using hub = await openHub(bus);
  // The hub stays behind, so the replay does not become live.
  Object.defineProperty(bus.given[0], "caughtUp", { value: false });
  const client = await LocalClient.connectRenewing(hub, allow("garden", "hr", "it"));
  client.say("__subscribe", { topic: ["garden", "hr", "it"], replay: "all" });
  await client.readThrough("__subscribed");
  await hub.changeAccess(client, allow("garden", "hr"));
  const resume = await client.stall();
  const taken = bus.given[1].give(...["hr", "it", "garden"].map(createEvent));
  await setImmediate();
  await hub.changeAccess(client, allow("garden"));
  resume();
  await taken;
  assert.deepEqual((await client.settle()).map(toTopic), ["__revoked", "garden"]);
});

Deno.test("a search reports no progress at an event of a filter that its client has lost", async () => {
  await using bus = new GivenBus();
  await using hub = await openHub(bus);
  const client = await LocalClient.connectRenewing(hub, allow("garden", "hr"));
  client.say("__subscribe", { topic: ["garden", "hr"], replay: "all", until: "2999-01-01T00:00:00Z", text: ["x"] });
  await client.readThrough("__subscribed");
  await hub.changeAccess(client, allow("garden"));
  await bus.given[1].give(createEvent("hr"));
  assert.deepEqual((await client.settle()).map(toTopic), ["__revoked"]);
});

Deno.test("a worker that loses its filter gives back the job that waits for its socket", async () => {
  await using bus = new MemoryBus();
  await using hub = await openHub(bus);
  const client = await LocalClient.connectRenewing(hub, allow("hr"));
  client.say("__work", { group: "g", topic: "hr" }, { ref: 1 });
  await client.readThrough("__working");
  const resume = await client.stall();
  const { id } = await bus.publish("hr", "");
  const hasState = async (state: string) => (await bus.groups.job("g", id))?.state === state;
  await until("the claim", () => hasState("running"));
  await hub.changeAccess(client, allow("garden"));
  await until("the release", () => hasState("waiting"));
  resume();
  const messages = [...await client.settle(), ...await client.settle()];
  assert.deepEqual(messages.map(({ type, payload }) => [type, payload.code]), [["__error", "forbidden"]]);
});

Deno.test("a client is told that it has left a presence list when it loses the topic", async () => {
  await using bus = new MemoryBus();
  await using hub = await openHub(bus);
  const client = new LocalClient(hub, allow("hr"));
  client.say("__enter", { topic: "hr" });
  await hub.changeAccess(client, allow("garden"));
  assert.deepEqual((await client.settle()).map(({ payload }) => payload.code), ["forbidden"]);
});
