/** The memory of many replays of large events. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import "../../../../lib/backends/nats/mod.ts";
import "../../../../lib/backends/redis/mod.ts";
import { Client, isTurnOver, runFor, waitForLongTurn } from "../../../../lib/platform/async/fair_share.ts";
import { measuredBy } from "../../../support/garbage.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { NatsServer } from "../../backends/nats/nats_server.ts";
import { TestRedis } from "../../backends/redis/redis_server.ts";

const SERVERS = { nats: () => NatsServer.start({ jetStream: true }), redis: () => TestRedis.start() };

const quoteBackend = (path: string) => JSON.stringify(import.meta.resolve(`../../../../lib/backends/${path}`));

/** Checks that 200 clients receive their events in order, and that few at a time hold one that awaits its encoding. */
async function checkPacing(address: string): Promise<void> {
  await using bus = await openRawBus(address, { retention: { keep: 100 } });
  const payloads = [..."12"].map((digit) => digit.repeat(500_000));
  for (const payload of payloads) await bus.publish("n", payload);
  let [heldCount, maxHeldCount] = [0, 0];
  const replay = async () => {
    await using events = bus.subscribe("n", { from: "start", resumable: true });
    // Clients that ask in the same instant would share one cached event.
    await events.ready;
    await waitForLongTurn();
    for (const payload of payloads) {
      const { value } = await events.next();
      maxHeldCount = Math.max(maxHeldCount, ++heldCount);
      if (isTurnOver()) await waitForLongTurn();
      heldCount--;
      assert(value?.text() === payload);
      // The encoding takes the rest of the turn.
      while (!isTurnOver());
    }
  };
  await Promise.all(Array.from({ length: 200 }, () => runFor(new Client(), replay)));
  assert(maxHeldCount < 100, `${maxHeldCount} events were held at once`);
}

Deno.test("replays read large events no faster than they are encoded (sqlite)", async () => {
  using directory = temporaryDirectory();
  await checkPacing(`sqlite:${directory.path}/bus.db`);
});

for (const [name, startServer] of Object.entries(SERVERS)) {
  Deno.test(`replays read large events no faster than they are encoded (${name})`, async () => {
    await using server = await startServer();
    await checkPacing(server.url());
  });

  Deno.test(`stalled replays hold neither their last large event nor their next (${name})`, async () => {
    await using server = await startServer();
    const held = await measuredBy(`
      import { openRawBus } from ${quoteBackend("mod.ts")};
      import ${quoteBackend(`${name}/mod.ts`)};
      await using bus = await openRawBus(${JSON.stringify(server.url())}, { retention: { keep: 100 } });
      for (let i = 0; i < 5; i++) await bus.publish("n", "x".repeat(1_000_000));
      for (let i = 0; i < 200; i++) await bus.subscribe("n", { from: "start" }).next();
      console.log(await heldBytes());`);
    assert(held < 150_000_000, `${held} bytes are held`);
  });
}
