/**
 * Cursors of subscribers that stopped while they were reading the stored events, and files that were copied into the
 * directory meanwhile. The names of these files come before the events that the subscribers have handled.
 */
import assert from "node:assert/strict";
import { DirectoryBus, HubBus, NinepBus, type RawBus } from "../../../../lib/backends/mod.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { serveNinep } from "../../../../lib/servers/ninep/mod.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { make, nameAt } from "../../../backends/directory/bus_files.ts";
import { take } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Opens a bus by which a subscriber reads a directory. */
const openings: Readonly<Record<string, (bus: DirectoryBus, stack: AsyncDisposableStack) => Promise<RawBus>>> = {
  "a directory": (bus) => Promise.resolve(bus),
  "a 9P server": async (bus, stack) => {
    const { addresses: [address] } = stack.use(await serveNinep(bus, { listen: "tcp:127.0.0.1:0" }));
    return stack.use(new NinepBus(address));
  },
  "a hub": async (bus, stack) => {
    const { url } = stack.use(await serveHub(bus, { port: 0, dashboard: false }));
    return stack.use(new HubBus(url.replace("http:", "ws:")));
  },
};

for (const [where, open] of Object.entries(openings)) {
  for (const isRemoved of [false, true]) {
    const what = isRemoved ? "learns of a file that was copied and removed" : "receives a file that was copied";
    Deno.test(`a cursor at ${where} ${what} while it stopped among the stored events`, async () => {
      using directory = temporaryDirectory();
      await using stack = new AsyncDisposableStack();
      const path = `${directory.path}/bus`;
      make(path, Array.from({ length: 10 }, (_, i) => nameAt(1000 * i)));
      const served = stack.use(new DirectoryBus(path));
      const bus = await open(served, stack);
      const gaps: string[] = [];
      const subscribe = () => {
        return bus.subscribe("n", {
          cursor: `${directory.path}/cursor`,
          ack: "manual",
          onGap: ({ until }) => gaps.push(until.id),
        });
      };

      {
        await using subscription = subscribe();
        for (let i = 0; i < 8; i++) await (await take(subscription, 1))[0].ack();
      }
      const copied = nameAt(500);
      make(path, [copied, nameAt(600, "other")]);
      // This also removes events that the subscriber has handled.
      if (isRemoved) await pruneDirectory(path, { keep: 5 });
      await using subscription = subscribe();
      const received = (await take(subscription, isRemoved ? 2 : 3)).map(({ id }) => id);
      assert.deepEqual(received, [nameAt(8000), nameAt(9000), ...isRemoved ? [] : [copied]]);
      // The gap may come before these events or after them.
      make(path, [nameAt(10_000)]);
      assert.equal((await take(subscription, 1))[0].id, nameAt(10_000));
      assert.deepEqual(gaps, isRemoved ? [copied] : []);
    });
  }
}
