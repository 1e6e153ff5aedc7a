/** The tabs of a relay whose token loses its rights. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../mod.ts";
import { within } from "../support/deadline.ts";
import { startChatHub, TOKENS } from "./chat_hub.ts";

Deno.test("a tab loses only the subscriptions that the relay's token no longer allows", async () => {
  await using hub = await startChatHub(new MemoryBus());
  const [tab, otherTab] = hub.connectTabs(() => "cat");
  const [kept, lost] = [tab.subscribe("chat:garden"), otherTab.subscribe("chat:hr")];
  await Promise.all([kept.ready, lost.ready]);
  await hub.changeTokens("cat cat sub=chat:garden\n");
  await assert.rejects(within(lost.next(), "the refusal"), { code: "forbidden" });
  await hub.bus.publish("chat:garden", "rose");
  assert.equal((await kept.next()).value?.detail, "rose");

  await hub.changeTokens(TOKENS);
  const regained = tab.subscribe("chat:hr");
  await regained.ready;
  await hub.bus.publish("chat:hr", "raise");
  assert.equal((await regained.next()).value?.detail, "raise");
});

Deno.test("the subscriptions of a tab fail when the relay's user has logged out", async () => {
  await using hub = await startChatHub(new MemoryBus());
  let token: string | null = "cat";
  const [tab] = hub.connectTabs(() => token);
  const events = tab.subscribe("chat:garden");
  await events.ready;
  token = null;
  await hub.changeTokens("ana ana\n");
  await assert.rejects(within(events.next(), "the refusal"), { code: "forbidden", message: /logged out/ });
  await assert.rejects(within(tab.subscribe("chat:hr").next(), "the refusal"), { code: "forbidden" });
});
