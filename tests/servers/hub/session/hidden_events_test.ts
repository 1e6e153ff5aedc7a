/** A filter can match events that its client may not read. No way of reading shows them, or that they exist. */
import assert from "node:assert/strict";
import { DirectoryBus, RawEvent } from "../../../../lib/backends/mod.ts";
import { Access } from "../../../../lib/servers/hub/mod.ts";
import { GapError, UnreadableEventError } from "../../../../mod.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { ANN, HIDING_FILTERS, publishHiddenAndVisible } from "../../shared/hidden_events.ts";
import { GivenBus } from "../given_bus.ts";
import { LocalClient, openHub, toTopic } from "../local_client.ts";
import type { Heard } from "../raw_websocket.ts";
import { afterRead } from "./after_read.ts";

/** Ways to read the one event of a filter that the client may read. `publish` publishes it among hidden ones. */
const WAYS: Record<string, (client: LocalClient, topic: string, publish: () => Promise<void>) => Promise<Heard[]>> = {
  async "live events"(client, topic, publish) {
    client.say("__subscribe", { topic: [topic, "garden"] });
    await publish();
    return await client.readThrough("garden");
  },
  async "a replay"(client, topic, publish) {
    await publish();
    client.say("__subscribe", { topic, replay: "all" });
    return await client.readThrough("__live");
  },
  async "a page of history"(client, topic, publish) {
    await publish();
    client.say("__history", { topic, limit: 1 });
    return (await client.hear("__page")).events;
  },
};

for (const [way, read] of Object.entries(WAYS)) {
  Deno.test(`a client that asks for ${way} receives only the events that it may read`, async () => {
    for (const filter of HIDING_FILTERS) {
      using directory = temporaryDirectory();
      await using bus = new DirectoryBus(directory.path, { sync: false });
      await using hub = await openHub(bus);
      const messages = await read(new LocalClient(hub, new Access(ANN)), filter, () => publishHiddenAndVisible(bus));
      assert.deepEqual(messages.flatMap(({ payload }) => payload?.label ?? []), ["visible"], filter);
    }
  });
}

Deno.test("a page of history follows the permissions that have changed while the hub read it", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  await using hub = await openHub(bus);
  await publishHiddenAndVisible(bus);
  const client = new LocalClient(hub, Access.full({ name: "ann" }));
  let narrowed = new Access(ANN);
  using _ = afterRead(bus, () => hub.changeAccess(client, narrowed));
  client.say("__history", { topic: "ollie.job.>" });
  assert.deepEqual((await client.hear("__page")).events.map(({ payload }: Heard) => payload.label), ["visible"]);

  narrowed = new Access({ name: "ann" });
  client.say("__history", { topic: "garden" });
  assert.equal((await client.hear("__error")).code, "forbidden");
  // Now the hub refuses the request without reading the bus.
  client.say("__history", { topic: "garden" });
  assert.equal((await client.hear("__error")).refused, true);
});

const at = (topic: string) => ({ id: `1_${topic}`, time: "2026-05-08T12:34:56.123456789Z", topic });

Deno.test("a client learns of a lost event only if it may read the topic", async () => {
  await using bus = new GivenBus();
  await using hub = await openHub(bus);
  const client = new LocalClient(hub, new Access(ANN));
  client.say("__subscribe", { topic: HIDING_FILTERS });
  const topics = ["direct:bob", "direct:ann", "reply.bob", "ollie.job.g.done"];
  for (const topic of topics) {
    const gap = new GapError("bus", { after: undefined, until: at(topic), topics: [topic, "direct:cat"] });
    await bus.given[0].give(gap, new UnreadableEventError("damaged", { event: at(topic) }));
  }
  assert.deepEqual((await client.settle()).map(({ type, payload }) => [type, payload.topics]), [
    ["__gap", ["direct:ann"]],
    ["__error", ["direct:ann"]],
    ["__gap", ["ollie.job.g.done"]],
    ["__error", ["ollie.job.g.done"]],
  ]);
});

Deno.test("a report of lost events of unknown topics keeps its place, and names no event to a full token", async () => {
  await using bus = new GivenBus();
  await using hub = await openHub(bus);
  const client = new LocalClient(hub, Access.full({ name: "ann" }));
  client.say("__subscribe", { topic: ">" });
  const { id } = at("direct:bob");
  const event = new RawEvent({ ...at("garden"), payload: new Uint8Array() });
  const gap = new GapError("bus", { after: id, until: at("direct:bob") });
  await bus.given[0].give(event, gap, event, new UnreadableEventError(`cannot read ${id}`), event);
  const messages = await client.settle();
  assert.deepEqual(messages.map(toTopic), ["garden", "__gap", "garden", "__error", "garden"]);
  assert.doesNotMatch(JSON.stringify(messages), /bob/);
});

Deno.test("a search reports no progress at an event that its client may not read", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  await using hub = await openHub(bus);
  await bus.publish("direct:bob", "");
  const { time } = await bus.publish("direct:ann", "");
  const client = new LocalClient(hub, new Access(ANN));
  client.say("__subscribe", { topic: "direct:*", replay: "all", until: "now", text: ["x"] });
  assert.equal((await client.hear("__searched")).time, time);
});
