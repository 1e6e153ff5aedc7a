/** The hub answers an event or the outcome of a job only after the bus has, and as the bus has. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus } from "../../../../lib/backends/mod.ts";
import { RefusedEventError } from "../../../../lib/platform/errors/bus_error.ts";
import { Access } from "../../../../lib/servers/hub/mod.ts";
import { BusError } from "../../../../mod.ts";
import { until } from "../../../support/deadline.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { HeldAnswersBus } from "../../shared/held_answers.ts";
import { LocalClient, openHub, toTopic } from "../local_client.ts";
import type { Heard } from "../raw_websocket.ts";

/** Returns the `ref` of each answer, with its outcome. */
function listAnswers(messages: Heard[]): string[] {
  return messages.flatMap(({ payload: { receipts, ref, refused } }) =>
    receipts?.map(([ref, , , duplicate]: unknown[]) => `${ref} ${duplicate ? "duplicate" : "stored"}`) ??
      `${ref} ${refused ? "refused" : "failed"}`
  );
}

Deno.test("a hub answers each event that has a ref in order, and only with the result of the bus", async () => {
  await using bus = new MemoryBus();
  await using hub = await openHub(bus);
  const commit = Promise.withResolvers<void>();
  const stored = { id: "1", time: "2026-05-08T12:34:56.123456789Z" };
  const results = new Map<string, typeof stored & { duplicate?: true } | Error>([
    ["failed", new BusError("failed", "the disk is full")],
    ["refused", new RefusedEventError("too long")],
    ["duplicate", { ...stored, duplicate: true }],
  ]);
  using _ = replaceMethod(bus, "publishBatch", async (events, options) => {
    await commit.promise;
    const settled = events.map(({ topic }) => results.get(topic) ?? stored);
    const failure = options?.stopOnFailure ? settled.findIndex((result) => result instanceof Error) : -1;
    return failure < 0 ? settled : settled.fill(settled[failure], failure);
  });
  const client = new LocalClient(hub, Access.full());
  client.say("stored", 0, { ref: 0, follows: null });
  // These gather into one batch while they wait for the first event.
  ["stored", "failed", "stored"].forEach((topic, index) => client.say(topic, 0, { ref: index + 1, follows: index }));
  client.say("unconfirmed", 0);
  ["stored", "refused", "duplicate"].forEach((topic, index) => client.say(topic, 0, { ref: index + 4 }));
  assert.deepEqual(await client.settle(), []);
  commit.resolve();
  await hub.waitUntilPublished(client);
  assert.deepEqual(listAnswers(await client.settle()), [
    "0 stored",
    "1 stored",
    "2 failed",
    "3 failed",
    "4 stored",
    "5 refused",
    "6 duplicate",
  ]);

  // A chain breaks at a batch that has failed in part.
  client.say("stored", 0, { ref: 7, follows: 3 });
  await hub.waitUntilPublished(client);
  assert.deepEqual(listAnswers(await client.settle()), ["7 failed"]);
});

Deno.test("no event overtakes a schedule that waits for the quota of its user", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  await using hub = await openHub(bus);
  const listed = Promise.withResolvers<[]>();
  using _ = replaceMethod(bus.later, "list", () => listed.promise);
  const client = new LocalClient(hub, new Access({ name: "ann", publish: ["n"], schedule: ["n"] }));
  client.say("n", 0, { ref: 1, due: "2999-01-01T00:00:00Z" });
  client.say("n", 0, { ref: 2 });
  await client.settle();
  await bus.publish("other", "");
  const early = await client.settle();
  listed.resolve([]);
  await hub.waitUntilPublished(client);
  assert.deepEqual([early, listAnswers(await client.settle())], [[], ["1 stored", "2 stored"]]);
});

/** Starts a worker with room for one job, which has received the first of two. */
async function startWorker(stack: AsyncDisposableStack) {
  const bus = stack.use(new HeldAnswersBus());
  const hub = stack.use(await openHub(bus));
  const client = new LocalClient(hub, Access.full());
  client.say("__work", { group: "g" }, { ref: 0 });
  await client.hear("__working");
  const { id } = await bus.publish("n", "1");
  await bus.publish("n", "2");
  const { job } = await client.hear("__job");
  return { bus, hub, client, id, job };
}

Deno.test("a worker gets neither a confirmation nor its next job until the bus has recorded its answer", async () => {
  await using stack = new AsyncDisposableStack();
  const { bus, client, job } = await startWorker(stack);
  const commit = bus.hold();
  stack.defer(commit.resolve);
  client.say("__done", { job }, { ref: 1 });
  await until("the claim of the next job", async () => (await bus.groups.list())[0].jobs.running === 2);
  assert.deepEqual(await client.settle(), []);
  commit.reject(new BusError("failed", "the disk is full"));
  assert.deepEqual((await client.readThrough("__error")).map(toTopic), ["__error"]);
  client.say("__done", { job }, { ref: 2 });
  assert.deepEqual((await client.readThrough("__job")).map(toTopic), ["__answered", "__job"]);
});

Deno.test("a worker that leaves gets no confirmation until the bus has taken its jobs back", async () => {
  await using stack = new AsyncDisposableStack();
  const { bus, client } = await startWorker(stack);
  const commit = bus.hold();
  stack.defer(commit.resolve);
  client.say("__leave", { group: "g" }, { ref: 1 });
  assert.deepEqual([...await client.settle(), ...await client.settle()], []);
  commit.resolve();
  await client.hear("__left");
});

Deno.test("the attempt of a job does not count when the hub logs its worker out", async () => {
  await using stack = new AsyncDisposableStack();
  const { bus, hub, client, id } = await startWorker(stack);
  await hub.changeAccess(client, undefined);
  await hub.close();
  assert.equal((await bus.groups.job("g", id))?.failures, 0);
});
