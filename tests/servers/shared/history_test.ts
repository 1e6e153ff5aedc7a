/** A page of history for a client that may not read every event. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { readHistoryPage } from "../../../lib/servers/shared/history.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a page neither has nor counts the events that its client may not receive", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  for (const topic of ["hr", "garden", "hr"]) await bus.publish(topic, topic);
  for (const topic of ["garden", "hr"]) {
    const { id } = await bus.publish(topic, "");
    Deno.truncateSync(`${directory.path}/events/${id}`, 11 * 1024 * 1024);
  }
  // The publisher still has its events in memory.
  await using reader = new DirectoryBus(directory.path);
  const { events, ...counts } = await readHistoryPage(reader, {
    filters: [">"],
    before: undefined,
    limit: 1,
    mayReceive: (topic) => topic === "garden",
    signal: new AbortController().signal,
  });
  assert.deepEqual([events.map(({ topic }) => topic), counts], [["garden"], { hasMore: false, unreadable: 1 }]);
});
