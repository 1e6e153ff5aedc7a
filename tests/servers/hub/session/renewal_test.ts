/** The messages that follow an `__authenticate` before its answer. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { sleep } from "../../../../lib/platform/async/timers.ts";
import { Access, serveHub } from "../../../../lib/servers/hub/mod.ts";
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
  provider.resolve();
  assert.deepEqual((await client.take(2)).map(({ type }) => type), ["__revoked", "__authenticated"]);
});
