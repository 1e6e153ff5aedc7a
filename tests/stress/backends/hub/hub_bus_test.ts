/** A subscriber at a hub that falls many MiB behind. */
import assert from "node:assert/strict";
import { toRecord } from "../../../../lib/protocols/hub/envelope.ts";
import { HubBus } from "../../../../lib/servers/hub/mod.ts";
import { flood } from "../../../backends/hub/flood.ts";
import { ScriptedHub } from "../../../servers/hub/scripted_hub.ts";
import { within } from "../../../support/deadline.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../../support/reading.ts";

Deno.test("a subscriber that pauses keeps some MiB in memory and then receives every event", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  await using subscription = bus.subscribe("n", REJECT_ON_LOSS);
  const total = 20_000;
  let sent = 0;
  let connections = 0;
  const givenUp = Promise.withResolvers<void>();
  // Serves a subscription from the position that it asks for.
  const serving = (async () => {
    while (sent < total) {
      const peer = await hub.next();
      connections++;
      const asked = await peer.expect("__subscribe");
      const after = Number(String(toRecord(asked.payload).after ?? "p0").slice(1));
      assert(after <= sent);
      peer.subscribed(asked, `p${after}`);
      sent = await flood(peer, after, total);
      givenUp.resolve();
    }
  })();
  await subscription.ready;
  await within(givenUp.promise, "the end of the first connection");
  // The client has received some MiB and the events in flight, which are far from all.
  assert(sent < total / 2, `${sent}`);
  const got = [];
  for (let i = 0; i < total; i++) got.push(parseInt((await takeTexts(subscription, 1))[0] ?? ""));
  await within(serving, "the end of the events");
  assert.deepEqual(got, Array.from({ length: total }, (_, i) => i + 1));
  assert(connections > 1, `${connections}`);
});
