/** The jobs of a `Spoke`, and their types. */
import assert from "node:assert/strict";
import { Spoke } from "../../lib/spoke/mod.ts";
import { MemoryBus } from "../../lib/backends/mod.ts";
import { startChatHub } from "./chat_hub.ts";

interface Events {
  "inv.created": [customer: string, payload: { total: number }];
  "inv.paid": [customer: string, payload: { method: string }];
  "inv.mail.sent": [payload: boolean];
  reset: [];
}

/** Starts a hub whose user `ana` may do everything. */
async function startHub() {
  const hub = await startChatHub(new MemoryBus());
  await hub.changeTokens("ana ana all\n");
  return hub;
}

Deno.test("a job has the typed value, the type and the id of its event", async () => {
  await using hub = await startHub();
  await using spoke = new Spoke<Events>(hub.url, { token: "ana" });
  await spoke.work("g", "inv.*", (job) => {
    if (job.type === "inv.created") return [job.name.id, 2 * job.detail.total];
    return job.detail.method;
  }, { reply: true }).ready;
  assert.deepEqual((await spoke.request("inv.created:Ann Lee", { total: 2 })).detail, ["Ann Lee", 4]);
  assert.equal((await spoke.request("inv.paid:Ann Lee", { method: "card" })).detail, "card");
});

Deno.test("the filters of a worker take names, and select the types of its jobs", async () => {
  await using hub = await startHub();
  await using spoke = new Spoke<Events>(hub.url, { token: "ana" });
  const totals: number[] = [];
  const filters = [{ type: "inv.created", id: "Ann Lee" }, "inv.created:Eve Lin"] as const;
  await using worker = spoke.work("g", filters, ({ detail }) => totals.push(detail.total));
  await worker.ready;
  await spoke.publish("inv.created:Bob", { total: 1 });
  await spoke.publish("inv.created:Ann Lee", { total: 2 });
  await worker.drain();
  assert.deepEqual(totals, [2]);

  const _checkTypes = () => {
    spoke.work("g", ["inv.paid:*", "reset"], ({ type }) => type satisfies "inv.paid" | "reset");
    spoke.work("g", "inv.>", (job) => job.type === "inv.mail.sent" && job.detail satisfies boolean);
    spoke.work("g", "*.paid:*", ({ detail }) => detail.method);
    spoke.work("g", "inv.*.sent", ({ detail }) => detail satisfies boolean);
    spoke.work("g", ">", (job) => job.type === "reset" && job.detail satisfies null);
    spoke.work("g", "*", (job) => job.type === "inv.mail.sent");
    spoke.work("g", "ollie.job.g.*", (job) => job.type === "ollie.job.g.done");
    // @ts-expect-error -- the type is not declared
    spoke.work("g", "inv.craeted:*", () => {});
    // @ts-expect-error -- nor is it among others
    spoke.work("g", ["inv.paid:*", "inv.craeted:*"], () => {});
    // @ts-expect-error -- nor for a subscriber
    spoke.subscribe("inv.craeted:*");
    // @ts-expect-error -- nor for a listener
    spoke.addEventListener("inv.craeted:*", () => {});
    // @ts-expect-error -- nor for the history
    spoke.history("inv.craeted:*");
    // @ts-expect-error -- only one of the two types has a total
    spoke.work("g", "inv.*", ({ detail }) => detail.total);
    // @ts-expect-error -- the wildcard is one segment
    spoke.work("g", "inv.*", ({ type }) => type === "inv.mail.sent");
  };
});

Deno.test("a Spoke's worker answers no request without the option reply", async () => {
  await using hub = await startHub();
  await using spoke = hub.connect("ana");
  await using replies = hub.bus.subscribe("reply.>");
  const worker = spoke.work("g", "n", () => {
    worker.close();
    return "secret";
  });
  await Promise.all([replies.ready, worker.ready]);
  await hub.bus.publish("n", "1", { headers: { "reply-to": "reply.1" } });
  await worker.closed;
  await hub.bus.publish("reply.end", "");
  assert.equal((await replies.next()).value?.topic, "reply.end");
});

Deno.test("a Spoke that closes waits for its running job, and answers its request", async () => {
  await using hub = await startHub();
  const spoke = hub.connect("ana");
  const worker = spoke.work("g", "n", async ({ detail }) => {
    spoke.close();
    await hub.bus.ping();
    return [detail];
  }, { reply: true });
  await worker.ready;
  assert.equal((await hub.bus.request("n", "1")).text(), "[1]");
  await worker.closed;
  assert.equal((await hub.bus.groups?.list())?.[0].done, 1);
});

Deno.test("a worker whose token is revoked rejects closed", async () => {
  await using hub = await startHub();
  const worker = hub.connect("ana").work("g", "n", () => {});
  await worker.ready;
  await Promise.all([assert.rejects(worker.closed, { code: "forbidden" }), hub.changeTokens("bob bob all\n")]);
});
