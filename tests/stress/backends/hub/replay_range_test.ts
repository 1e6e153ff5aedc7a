/** A subscription with an end whose hub is killed. */
import assert from "node:assert/strict";
import { HubBus } from "../../../../lib/backends/mod.ts";
import { RestartedHub } from "../../../servers/hub/running_hub.ts";
import { within } from "../../../support/deadline.ts";
import { REJECT_ON_LOSS } from "../../../support/reading.ts";

Deno.test("a subscription with an end fails when it reconnects to a hub that keeps no events", async () => {
  await using hub = await RestartedHub.start("mem:");
  await using bus = new HubBus(hub.url);
  await using subscription = bus.subscribe("n", {
    ...REJECT_ON_LOSS,
    until: { before: "2200-01-01T00:00:00.000000000Z" },
  });
  await subscription.ready;
  await hub.kill();
  await hub.restart();
  await assert.rejects(within(subscription.next(), "the error"), /events may have been missed/);
});
