/** The retention of a hub, while events come faster than the hub reads them. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { until } from "../../../support/deadline.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

for (const [store, scheme] of [["a directory", ""], ["a SQLite bus", "sqlite:"]]) {
  Deno.test(`a client of a hub on ${store} receives a whole burst, of which retention keeps five`, async () => {
    using directory = temporaryDirectory();
    const address = `${scheme}${directory.path}/bus`;
    // The client shares its thread with the publisher. As a slow consumer it would resume, and rightly get a gap.
    await using hub = await HubProcess.start("--retention=keep-per-topic=5", "--max-buffer=64M", address);
    await using client = await openRawBus(`ws://127.0.0.1:${hub.port}`);
    await using bus = await openRawBus(address);
    await using events = client.subscribe("a", REJECT_ON_LOSS);
    await events.ready;
    // The hub reads a long payload of another process only when it delivers the event.
    const texts = Array.from({ length: 3000 }, (_, n) => `${n}`.padEnd(5000));
    const [received] = await Promise.all([
      takeTexts(events, texts.length),
      ...texts.map((text) => bus.publish("a", text)),
    ]);
    assert.deepEqual(received, texts);
    await until("five events", async () => (await bus.summary?.())?.[0].events === 5);
  });
}
