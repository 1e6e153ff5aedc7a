/** Pages of older events, through a `Spoke` and over HTTP. */
import assert from "node:assert/strict";
import type { SpokeHistoryPage } from "../../lib/spoke/mod.ts";
import { MemoryBus, openRawBus } from "../../lib/backends/mod.ts";
import { temporaryDirectory } from "../support/temporary.ts";
import { startChatHub } from "./chat_hub.ts";
import { details } from "./reading.ts";

type ChatHub = Awaited<ReturnType<typeof startChatHub>>;

/** Runs a test on a hub whose `chat:garden` has the events 1 to 5. */
function testWithHistory(name: string, run: (hub: ChatHub, directory: string) => Promise<void>): void {
  Deno.test(name, async () => {
    await using directory = temporaryDirectory();
    await using hub = await startChatHub(await openRawBus(directory.path));
    for (const payload of "12345") await hub.bus.publish("chat:garden", payload);
    await run(hub, directory.path);
  });
}

function formatPage({ events, hasMore }: SpokeHistoryPage): string {
  return (hasMore ? "…" : "") + events.map(({ detail }) => detail).join("");
}

testWithHistory("pages join a subscription without a gap or a repeat when times are late or equal", async (hub) => {
  const spoke = hub.connect("cat");
  assert.equal(formatPage(await spoke.history("chat:*")), "12345");
  for (const payload of "678") await hub.bus.publish(`chat:${payload}`, payload, { time: "2020-01-01T00:00:00Z" });
  const { value: first } = await spoke.subscribe("chat:*", { from: { last: 2 } }).next();
  await hub.bus.publish("chat:garden", "9");
  const page = await spoke.history("chat:*", { before: first, limit: 3 });
  const oldest = await spoke.history("chat:*", { before: page.events[0], limit: 3 });
  assert.deepEqual([formatPage(oldest), formatPage(page), first?.detail], ["123", "…456", 7]);
});

testWithHistory("a page ends at its cursor when that event was removed", async (hub, directory) => {
  const spoke = hub.connect("bob");
  const { events } = await spoke.history("chat:garden");
  await Deno.remove(`${directory}/events/${events[2].id}`);
  assert.equal(formatPage(await spoke.history("chat:garden", { before: events[2] })), "12");
});

testWithHistory("each unreadable event is counted on one page, if the token may receive it", async (hub, directory) => {
  const publishOversized = async (topic: string) => {
    const { id } = await hub.bus.publish(topic, "");
    await Deno.truncate(`${directory}/events/${id}`, 11 * 1024 * 1024);
  };
  await publishOversized("chat:garden");
  await hub.bus.publish("chat:garden", "6");
  for (const topic of ["chat:garden", "direct:bob", "chat:garden"]) await publishOversized(topic);
  const spoke = hub.connect("ana");
  const newest = await spoke.history(">", { limit: 1 });
  const middle = await spoke.history(">", { limit: 2, before: newest.events[0] });
  const oldest = await spoke.history(">", { before: middle.events[0] });
  assert.deepEqual([oldest, middle, newest].map((page) => `${formatPage(page)}+${page.unreadable}`), [
    "123+0",
    "…45+1",
    "…6+2",
  ]);
  assert.equal((await (await hub.get("bob", "/history/chat:garden")).json()).unreadable, 3);
});

testWithHistory("a page counts only events that the token may receive", async (hub) => {
  for (const payload of "abcdefg") await hub.bus.publish("direct:bob", payload);
  assert.equal(formatPage(await hub.connect("ana").history(">", { limit: 2 })), "…45");
  assert.equal(formatPage(await hub.connect("ana").history("direct:*", { limit: 2 })), "");
  await assert.rejects(hub.connect("bob").history("chat:*"), { code: "forbidden" });
});

testWithHistory("an event that is larger than a page has one of its own", async (hub) => {
  const { id } = await hub.bus.publish("chat:garden", "x".repeat(1_500_000));
  const { events, hasMore } = await hub.connect("bob").history("chat:garden");
  assert.deepEqual([events.map((event) => event.id), hasMore], [[id], true]);
});

testWithHistory("a Spoke receives its page once the hub has restarted", async (hub) => {
  const spoke = hub.connect("bob");
  await hub.stop();
  const page = spoke.history("chat:garden", { limit: 2 });
  await hub.restart();
  assert.equal(formatPage(await page), "…45");
});

testWithHistory("a stalled subscription receives more retained events than it can hold", async (hub) => {
  const options = { headers: { retain: "true" }, sync: false };
  for (let n = 0; n < 4; n++) await hub.bus.publish(`chat:${n}`, "x".repeat(6_000_000), options);
  const spoke = hub.connect("cat");
  const [stalled, other] = [1, 2].map(() => spoke.subscribe("chat:*", { from: "retained" }));
  for (const events of [other, stalled]) assert.equal((await details(events, 4)).length, 4);
});

testWithHistory("a hub in front of another hub serves its pages", async ({ url }) => {
  await using front = await startChatHub(await openRawBus(url.replace("//", "//:ana@")));
  const spoke = front.connect("bob");
  const { events } = await spoke.history("chat:garden", { limit: 2 });
  assert.equal(formatPage(await spoke.history("chat:garden", { before: events[0], limit: 2 })), "…23");
});

testWithHistory("a page is full when the upstream hub withholds events", async ({ url, bus }) => {
  for (const payload of "abcdefg") await bus.publish("direct:bob", payload);
  await using front = await startChatHub(await openRawBus(url.replace("//", "//:ana@")));
  assert.equal(formatPage(await front.connect("ana").history(">", { limit: 2 })), "…45");
});

testWithHistory("history rejects when its options are invalid, it is aborted, or the Spoke closes", async (hub) => {
  const spoke = hub.connect("bob");
  for (const options of [{ limit: 0 }, { limit: 1001 }, { before: "" }, { before: "nonsense" }]) {
    await assert.rejects(spoke.history("chat:garden", options), { code: "invalid" });
  }
  await assert.rejects(spoke.history("chat:garden", { signal: AbortSignal.abort() }), { name: "AbortError" });
  await Promise.all([assert.rejects(spoke.history("chat:garden"), { code: "closed" }), spoke.close()]);
});

testWithHistory("an HTTP client pages back to the first event", async (hub) => {
  const newest = await (await hub.get("bob", "/history/chat:garden?limit=4")).json();
  const before = encodeURIComponent(newest.events[0].id);
  const oldest = await (await hub.get("bob", `/history/chat:garden?before=${before}`)).json();
  assert.deepEqual([newest.events.length, newest.has_more], [4, true]);
  assert.deepEqual([oldest.events.length, oldest.events[0].payload, oldest.has_more], [1, 1, false]);
  for (const [path, status] of [["hr", 403], ["garden?limit=1001", 400], ["garden?before=x", 400]] as const) {
    const response = await hub.get("bob", `/history/chat:${path}`);
    assert.equal(response.status, status, await response.text());
  }
});

Deno.test("history rejects when the bus keeps no events", async () => {
  await using hub = await startChatHub(new MemoryBus());
  await assert.rejects(hub.connect("bob").history("chat:garden"), { code: "unsupported" });
});
