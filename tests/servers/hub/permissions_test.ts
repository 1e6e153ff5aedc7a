/** The calls with which a program gives permissions to the clients of a hub, and takes them away. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { UnreadableEventError } from "../../../lib/core/event/errors.ts";
import { Access, createHubHandler, type Hub, serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { bearer } from "../auth/access_requests.ts";
import { publishAfter } from "./publish_after.ts";
import { RawWebSocket } from "./raw_websocket.ts";

Deno.test("addConnection admits a client without options, and refuses options that are undefined or not awaited", async () => {
  await using bus = new MemoryBus();
  await publishAfter(bus, (hub, port) => hub.addConnection(port));
  const options = Object(Promise.resolve({ access: Access.full() }));
  await assert.rejects(publishAfter(bus, (hub, port) => hub.addConnection(port, options)), /a promise; await it/);
  await assert.rejects(
    publishAfter(bus, (hub, port) => assert.throws(() => hub.addConnection(port, undefined), /write { access }/)),
    /login cannot be checked/,
  );
});

Deno.test("addConnection refuses options without access", async () => {
  await using bus = new MemoryBus();
  for (const options of [{}, { renewToken: () => Promise.resolve(undefined) }, { address: "192.0.2.7" }]) {
    const add = (hub: Hub, port: MessagePort) =>
      assert.throws(() => hub.addConnection(port, Object(options)), /the option access is missing/);
    await assert.rejects(publishAfter(bus, add), /login cannot be checked/);
  }
});

Deno.test("changeAccess refuses a socket that the hub does not know", async () => {
  await using bus = new MemoryBus();
  await publishAfter(bus, async (hub, port) => {
    hub.addConnection(port);
    await assert.rejects(hub.changeAccess({ send() {}, close() {} }, undefined), /the socket is unknown/);
  });
});

Deno.test("changeAccess refuses a client for good if its new permissions have expired", async () => {
  await using bus = new MemoryBus();
  const expire = (hub: Hub, port: MessagePort) =>
    hub.changeAccess(hub.addConnection(port).socket, Access.full({ expires: 1 }));
  await assert.rejects(publishAfter(bus, expire), /the token is not valid any more/);
});

Deno.test("a hub does not report an unreadable event to a client that may not subscribe to its topic", async () => {
  await using bus = new MemoryBus();
  const subscribe = mock.method(bus, "subscribe");
  await using hub = await serveHub(bus, { port: 0, tokens: await Tokens.parse("s3cret eve sub=chat"), log() {} });
  using socket = await RawWebSocket.connect(Number(new URL(hub.url).port), { headers: bearer("s3cret") });
  await socket.subscribe("chat");
  const event = { ...await bus.publish("news", ""), topic: "news" };
  const { onUnreadable = assert.fail } = subscribe.mock.calls[0].arguments[1] ?? {};
  onUnreadable(new UnreadableEventError("cannot read it", { event }));
  await bus.publish("chat", "1");
  assert.equal((await socket.hear()).type, "chat");
});

for (const method of ["changeTokens", "recheck"]) {
  Deno.test(`a hub's handler refuses a token after ${method} has revoked it`, async () => {
    await using bus = new MemoryBus();
    const users = new Map([["s3cret", Access.full({ name: "ann" })]]);
    const tokens = { authenticate: (token: string) => Promise.resolve(users.get(token)) };
    await using handler = await createHubHandler(bus, { tokens, log() {} });
    const stream = await handler(new Request("http://localhost/sub/news?limit=1", { headers: bearer("s3cret") }));
    users.clear();
    await (method === "recheck" ? handler.recheck("ann") : handler.changeTokens(await Tokens.parse("# none")));
    await bus.publish("news", "");
    assert.match(await stream.text(), /the token is not valid any more/);
  });
}

Deno.test("a hub does not start behind a proxy without tokens or anonymous", async () => {
  await using bus = new MemoryBus();
  const starting = serveHub(bus, { port: 0, trustedProxies: ["127.0.0.1"] });
  await assert.rejects(starting.then((hub) => hub.close()), /pass tokens, or anonymous: true/);
});
