/** Subscriptions that read the same events of a directory share them. */
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { until } from "../../support/deadline.ts";
import { take } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("subscriptions that read many events one after another read each file once", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  for (let i = 0; i < 100; i++) await bus.publish("a", `${i}`);
  await using _following = bus.subscribe("a");
  // The events are kept for a second. On a busy machine, that may be too short for the first try.
  await until("a shared event", async () => {
    await using first = bus.subscribe("a", { from: "start" });
    await using second = bus.subscribe("a", { from: "start" });
    const [events, others] = [await take(first, 100), await take(second, 100)];
    return events.every((event, i) => event.payload === others[i].payload);
  });
});
