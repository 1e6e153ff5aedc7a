/** One topic filter of an MQTT client reads the events of a directory. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import type { BusEvent } from "../../lib/bus/event/event.ts";
import { ClientSubscription } from "../../lib/mqtt/client_subscription.ts";
import { busFiltersOf } from "../../lib/mqtt/protocol/topic.ts";
import { within } from "../support/deadline.ts";
import { temporaryDirectory } from "../support/temporary.ts";
import { steppedClock } from "../support/turns.ts";

/** Subscribes to a filter, for a client whose session outlasts its connection. */
function subscribeTo(bus: DirectoryBus, filter: string): ClientSubscription {
  const subscription = new ClientSubscription({
    bus,
    capabilities: { hasLatest: true, canResume: true },
    filters: busFiltersOf(filter),
    qos: 1,
    isDurable: true,
    onMissed: assert.ifError,
  });
  subscription.oweLatest();
  return subscription;
}

/** What one connection of the client does. */
interface Connection {
  /** Publishes events after the subscription has begun, and before the search for the last event of each topic. */
  readonly before?: () => Promise<unknown>;
  /** Publishes events after that search. */
  readonly after?: () => Promise<unknown>;
  /** Is called for each event that the client is sent. */
  readonly onSent?: (event: BusEvent) => void;
}

/** Sends events up to one with a certain payload, to a client that acknowledges nothing. Returns the payloads. */
async function sentUntil(last: string, subscription: ClientSubscription, connection: Connection): Promise<string[]> {
  const sent: string[] = [];
  const { promise: ended, resolve: end } = Promise.withResolvers<void>();
  const live = await subscription.begin();
  await connection.before?.();
  const running = subscription.run(live, (event) => {
    sent.push(event.text());
    connection.onSent?.(event);
    if (event.text() === last) end();
    return Promise.resolve({ acknowledged: new Promise(() => {}) });
  }, async (search) => {
    await search();
    await connection.after?.();
  });
  await within(ended, "the last event");
  await subscription.end();
  await running;
  return sent;
}

Deno.test("a client that has not acknowledged the last event of a topic receives it again", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const subscription = subscribeTo(bus, "#");
  const before = () => bus.publish("a", "1");
  const after = () => bus.publish("a", "2");
  assert.deepEqual(await sentUntil("2", subscription, { before, after }), ["1", "2"]);
  const again = await sentUntil("3", subscription, { after: () => bus.publish("a", "3") });
  assert.deepEqual(again, ["2", "1", "3"]);
});

Deno.test("a client that resumes does not wait for events that its filter skips", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const after = async () => {
    // Each save of the cursor takes 0.2 s.
    for (let i = 0; i < 2000; i++) await bus.publish("a.b", "x");
    await bus.publish("a", "end");
  };
  assert.deepEqual(await sentUntil("end", subscribeTo(bus, "+"), { after }), ["end"]);
});

Deno.test("other work has its turn while a filter passes by many last events", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("a", "begin");
  for (let i = 0; i < 2000; i++) await bus.publish(`a.${i}`, "x");
  await bus.publish("b", "end");
  using _clock = steppedClock(0.1);
  let hadTurn = false;
  const turns: boolean[] = [];
  const onSent = () => {
    turns.push(hadTurn);
    setTimeout(() => hadTurn = true);
  };
  await sentUntil("end", subscribeTo(bus, "+"), { onSent });
  assert.deepEqual(turns, [false, true]);
});
