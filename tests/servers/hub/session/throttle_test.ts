/** The events of a client that wait for its rate. A hub that closes publishes all that it has not dropped. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { Access, ClientLimiter, type Hub } from "../../../../lib/servers/hub/mod.ts";
import { awaitReady } from "../../../support/reading.ts";
import { LocalClient, openHub } from "../local_client.ts";

const allow = (name: string) => new Access({ name, publish: ["n"] });

/** Publishes an event whose payload is also the id of its producer. */
function publish(client: LocalClient, producerId: string, sequence = 0): void {
  client.say("n", producerId, { producer: { id: producerId, sequence, oldest: 0 } });
}

/** What happens while an event of Ann's producer `p` waits, and the events that the bus gets after her first one. */
const CASES: Record<string, [(hub: Hub, client: LocalClient) => unknown, string[]]> = {
  "its client leaves": [(hub, client) => hub.removeConnection(client), ["p"]],
  "its client leaves, and is logged out": [(hub, client) => {
    hub.removeConnection(client);
    return hub.changeAccess(client, undefined);
  }, []],
  "its client loses the permission": [(hub, client) => hub.changeAccess(client, new Access({ name: "ann" })), []],
  "the hub closes its connection": [(_, client) => client.say("__authenticate", { name: "bob" }), []],
  "its user publishes with the same producer": [(hub) => publish(new LocalClient(hub, allow("ann")), "p", 2), ["p"]],
  "another user publishes with the same producer": [
    (hub) => publish(new LocalClient(hub, allow("bob")), "p"),
    ["p", "p"],
  ],
  "its user takes over only one of its client's producers": [(hub, client) => {
    publish(client, "q");
    publish(new LocalClient(hub, allow("ann")), "p", 2);
  }, ["p", "p", "q"]],
};

for (const [situation, [act, expected]] of Object.entries(CASES)) {
  Deno.test(`a hub publishes ${expected.length} further events if one is throttled and ${situation}`, async () => {
    await using bus = new MemoryBus();
    await using events = await awaitReady(bus.subscribe("n"));
    const hub = await openHub(bus, { limiter: new ClientLimiter({ events: 1e-4 }) });
    const client = new LocalClient(hub, allow("ann"));
    publish(client, "p", 0);
    await events.next();
    publish(client, "p", 1);
    await act(hub, client);
    await hub.close();
    await bus.publish("n", "end");
    const texts = [];
    for (let text; (text = (await events.next()).value?.text()) !== "end";) texts.push(text);
    assert.deepEqual(texts.sort(), expected);
  });
}
