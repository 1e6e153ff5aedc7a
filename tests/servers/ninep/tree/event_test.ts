/** The life of a fid's subscription, as the bus sees it. A transcript sees only the server's own count. */
import assert from "node:assert/strict";
import { MemoryBus, type RawSubscription } from "../../../../lib/backends/mod.ts";
import { ORDWR } from "../../../../lib/protocols/ninep/message.ts";
import { until } from "../../../support/deadline.ts";
import { takeTexts } from "../../../support/reading.ts";
import { attached, open, write } from "../requests.ts";
import { type Conversation, parseMessage, serve } from "../transcript.ts";

/** A bus that keeps each subscription that it has returned. */
class ObservedBus extends MemoryBus {
  readonly returned: RawSubscription[] = [];

  protected override subscribeTo(...args: Parameters<MemoryBus["subscribeTo"]>): RawSubscription {
    const subscription = super.subscribeTo(...args);
    this.returned.push(subscription);
    return subscription;
  }
}

const ENDINGS: Record<string, (client: Conversation) => unknown> = {
  "clunks it": (client) => client.ask(parseMessage("Tclunk tag 1 fid 1")),
  "removes it": (client) => client.ask(parseMessage("Tremove tag 1 fid 1")),
  "writes another filter": (client) => write(client, 1, "size"),
  "begins a new session": (client) => client.ask({ type: "Tversion", tag: 0xffff, msize: 8192, version: "9P2000" }),
  "disconnects": (client) => client[Symbol.dispose](),
};

for (const [ending, end] of Object.entries(ENDINGS)) {
  Deno.test(`the server cancels the subscription of a fid when its client ${ending}`, async () => {
    const bus = new ObservedBus();
    await using served = serve(bus);
    using client = await attached(served.path);
    await open(client, 1, "event", ORDWR);
    await client.ask(parseMessage("Tread tag 1 fid 1 offset 0 count 0"));
    const [subscription] = bus.returned.slice(-1);
    await bus.publish("color", "red");
    assert.deepEqual(await takeTexts(subscription, 1), ["red"]);

    await end(client);
    await until("the end of the subscription", () => served.tree.counters.subscriptions === 0);
    await bus.publish("color", "green");
    assert.deepEqual(await takeTexts(subscription, 1), []);
  });
}
