/** The cost of many replays that are behind. */
import assert from "node:assert/strict";
import { DirectoryBus, type RawSubscribeOptions, type RawSubscription } from "../../../../../lib/backends/mod.ts";
import { yieldToEventLoop } from "../../../../../lib/platform/async/event_loop.ts";
import { Hub } from "../../../../../lib/servers/hub/mod.ts";
import { ManualSocket } from "../../../../servers/hub/manual_socket.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

Deno.test("replays that are behind cost the hub no work at each live event", async () => {
  let looks = 0;
  /** A directory bus whose replays are always behind. */
  class SlowBus extends DirectoryBus {
    protected override subscribeTo(filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
      const subscription = super.subscribeTo(filters, options);
      if (options.from === undefined) return subscription;
      return Object.defineProperty(subscription, "caughtUp", {
        get: () => {
          looks++;
          return false;
        },
      });
    }
  }
  using directory = temporaryDirectory();
  await using bus = new SlowBus(directory.path, { sync: false });
  const hub = new Hub(bus);
  await hub.ready;
  for (let i = 0; i < 50; i++) {
    const socket = new ManualSocket();
    hub.addConnection(socket);
    hub.receive(socket, '{"type":"__subscribe","payload":{"topic":"m","replay":"all"}}');
  }
  for (let i = 0; i < 1000; i++) {
    const { position } = hub;
    await hub.publish("n", "");
    while (hub.position === position) await yieldToEventLoop();
  }
  // The hub looks at each of them a few times when it begins.
  const most = 50 * 20;
  assert(looks <= most, `the hub looked ${looks} times at 50 replays, and ${most} times are enough`);
  await hub.close();
});
