/** An `__authenticate`, and what happens before its answer. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { sleep } from "../../../../lib/platform/async/timers.ts";
import { CLOSE_OTHER_NAME } from "../../../../lib/protocols/hub/close_codes.ts";
import { Access, serveHub } from "../../../../lib/servers/hub/mod.ts";
import { LocalClient, openHub } from "../local_client.ts";
import { RawWebSocket } from "../raw_websocket.ts";

/** Connects with the old token. Then sends the new one, a subscription and an event in one write. */
async function renewAndUse(stack: AsyncDisposableStack, topic: string, askProvider: () => Promise<void>) {
  async function authenticate(token: string) {
    if (token === "new") await askProvider();
    const topics = [token === "new" ? "hr" : "garden"];
    return new Access({ name: "ann", publish: topics, subscribe: topics });
  }
  const hub = stack.use(await serveHub(stack.use(new MemoryBus()), { port: 0, tokens: { authenticate } }));
  const headers = { authorization: "Bearer old" };
  const client = stack.use(await RawWebSocket.connect(Number(new URL(hub.url).port), { headers }));
  await client.say(
    { type: "__authenticate", payload: { token: "new" } },
    { type: "__subscribe", payload: { topic } },
    { type: topic, payload: 1 },
  );
  return client;
}

Deno.test("a client may use a new permission right after it has sent the token", async () => {
  await using stack = new AsyncDisposableStack();
  const client = await renewAndUse(stack, "hr", () => sleep(20));
  assert.deepEqual((await client.take(2)).map(({ type }) => type), ["__authenticated", "hr"]);
});

Deno.test("a client goes on with its old token while the identity provider does not answer", async () => {
  await using stack = new AsyncDisposableStack();
  const provider = Promise.withResolvers<void>();
  const client = await renewAndUse(stack, "garden", () => provider.promise);
  assert.equal((await client.hear()).type, "garden");
  await client.say({ type: "__authenticate", payload: { token: "old" } });
  assert.equal((await client.hear()).payload.code, "conflict");
  provider.resolve();
  assert.deepEqual((await client.take(2)).map(({ type }) => type), ["__revoked", "__authenticated"]);
});

const ann = new Access({ name: "ann", publish: ["garden"], subscribe: ["garden"] });

Deno.test("the hub closes a connection that renews its token with that of another user", async () => {
  await using bus = new MemoryBus();
  await using hub = await openHub(bus);
  const renewToken = (name: string) => Promise.resolve(new Access({ name }));
  for (const request of [{ token: "bob" }, { token: "ann", name: "bob" }]) {
    const client = new LocalClient(hub, ann, renewToken);
    client.say("__authenticate", request);
    client.say("garden", "from bob");
    await assert.rejects(client.hear("__authenticated"));
    assert.equal(client.closeCode, CLOSE_OTHER_NAME);
  }
  await hub.close();
  assert.equal(hub.stats.published, 0);
});

Deno.test("the hub refuses the text of an unset variable as a new token, even if the verifier accepts it", async () => {
  await using bus = new MemoryBus();
  await using hub = await openHub(bus);
  const client = await LocalClient.connectRenewing(hub, ann);
  client.say("__authenticate", { token: "undefined" });
  assert.deepEqual((await client.settle()).map(({ payload }) => payload.code), ["forbidden"]);
});

Deno.test("a late result of a renewal does not undo a change of the permissions", async () => {
  await using bus = new MemoryBus();
  await using hub = await openHub(bus);
  const provider = Promise.withResolvers<Access>();
  const client = new LocalClient(hub, ann, () => provider.promise);
  client.say("__authenticate", { token: "new" });
  await hub.changeAccess(client, new Access({ name: "ann" }));
  provider.resolve(Access.full({ name: "ann" }));
  client.say("__subscribe", { topic: "garden" });
  assert.deepEqual((await client.settle()).map(({ payload }) => payload.code), [undefined, "forbidden"]);
});
