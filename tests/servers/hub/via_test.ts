/** The identity of a hub's bus, and the `via` of events for clients that ask for it. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { listCapabilities } from "../../../lib/core/bus/capabilities.ts";
import { generateIdentity } from "../../../lib/core/bus/identity.ts";
import { Tokens } from "../../../lib/servers/hub/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { LocalHub } from "./local_hub.ts";
import { RawWebSocket } from "./raw_websocket.ts";

Deno.test("a client that asks for via receives it with stored and live events, and other clients do not", async () => {
  using directory = temporaryDirectory();
  await using hub = await LocalHub.start(directory.path);
  const via = [generateIdentity(), generateIdentity()];
  using publisher = await RawWebSocket.connect(hub.port);
  const publish = async (payload: string, more: object) => {
    await publisher.say({ type: "n", payload, ref: 1, ...more });
    return (await publisher.hear()).payload;
  };
  // The hub may acknowledge an event before it reads it from the bus. Until then, the event is live.
  using witness = await RawWebSocket.connect(hub.port);
  await witness.subscribe("n");
  await publish("old", { via });
  await witness.hear();
  using plain = await RawWebSocket.connect(hub.port);
  using positioned = await RawWebSocket.connect(hub.port);
  using asking = await RawWebSocket.connect(hub.port);
  using askingNow = await RawWebSocket.connect(hub.port);
  await plain.subscribe("n");
  await positioned.say({ type: "__subscribe", payload: { topic: "n", replay: "all" } });
  await asking.say({ type: "__subscribe", payload: { topic: "n", replay: "all", via: true } });
  await askingNow.say({ type: "__subscribe", payload: { topic: "n", via: true } });
  await askingNow.say({ type: "__ping", payload: 1 });
  await askingNow.hear();
  const members = async (peer: RawWebSocket) => Object.keys(await peer.hear()).slice(3);
  assert.deepEqual(await members(positioned), ["at", "time", "position"]);
  assert.deepEqual((await asking.hear() as unknown as { via: unknown }).via, via);
  assert.deepEqual([(await positioned.hear()).type, (await asking.hear()).type], ["__subscribed", "__subscribed"]);

  await publish("new", { via });
  assert.deepEqual(await members(plain), []);
  assert.deepEqual(await members(positioned), ["at", "time", "position"]);
  assert.deepEqual(await members(asking), ["at", "time", "position", "via"]);
  assert.deepEqual(await members(askingNow), ["at", "time", "position", "via"]);
  await publish("of here", {});
  for (const peer of [positioned, asking, askingNow]) assert.deepEqual(await members(peer), ["at", "time", "position"]);

  for (const wrong of [[], "x", ["x"], Array(65).fill(via[0])]) {
    const { reason, refused } = await publish("wrong", { via: wrong }) as { reason: string; refused?: boolean };
    assert.match(reason, /^"via" takes a list of identities of buses, 64 at most, not /);
    assert.equal(refused, true);
  }
  await plain.say({ type: "__subscribe", payload: { topic: "m", via: 1 } });
  // The stored events come first.
  assert.equal((await plain.hear()).payload, "of here");
  assert.equal((await plain.hear()).payload.reason, '"via" takes true or false');
});

Deno.test("a hub reports the identity of its bus, or that it has none", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  await using hub = await LocalHub.start(bus);
  using peer = await RawWebSocket.connect(hub.port);
  await peer.say({ type: "__identify", payload: null, ref: "r" });
  const { type, payload } = await peer.hear();
  const capabilities = listCapabilities(new DirectoryBus(bus).capabilities);
  assert.deepEqual([type, payload], ["__identity", {
    identity: await new DirectoryBus(bus).identity(),
    capabilities,
    ref: "r",
  }]);

  // The bus with the damaged file works, but has no identity.
  Deno.writeTextFileSync(`${bus}/id`, "");
  await using other = await LocalHub.start(bus);
  using asking = await RawWebSocket.connect(other.port);
  await asking.say({ type: "__identify", payload: null, ref: "r" });
  const refused = await asking.hear();
  assert.deepEqual([refused.type, refused.payload.ref], ["__error", "r"]);
  assert.equal(refused.payload.reason, "the bus has failed; the operator's log has the reason");
});

Deno.test("a hub accepts via if the token allows it, or without tokens if only this machine can connect", async () => {
  using directory = temporaryDirectory();
  const tokens = await Tokens.parse("all alice all\nplain bob pub=> sub=>\nlinked carol pub=n sub=> link\n");
  const via = [generateIdentity()];
  for (
    const [options, token, isTaken] of [
      [{}, undefined, true],
      [{ tokens }, "all", true],
      [{ tokens }, "linked", true],
      [{ tokens }, "plain", false],
      [{ anonymous: true }, undefined, false],
      [{ tokens, anonymous: true }, undefined, false],
      [{ tokens, anonymous: true }, "linked", true],
    ] as const
  ) {
    const bus = Deno.makeTempDirSync({ dir: directory.path });
    await using hub = await LocalHub.start(bus, options);
    using peer = await RawWebSocket.connect(hub.port, {
      headers: token === undefined ? {} : { Authorization: `Bearer ${token}` },
    });
    await peer.say({ type: "n", payload: "linked", ref: 1, via });
    const { type, payload } = await peer.hear();
    await peer.say({ type: "n", payload: "plain", ref: 2 });
    assert.equal((await peer.hear()).type, "__published");
    const said = `${Object.keys(options).join(" ")}, ${token}`;
    assert.equal(type, isTaken ? "__published" : "__error", said);
    if (!isTaken) {
      const who = token !== undefined ? "bob" : "a client without a token";
      assert.deepEqual(payload, {
        reason:
          `cannot publish "n" with "via": ${who} lacks the permission "link"; the operator of this hub can add it to ` +
          "the token",
        code: "forbidden",
        topic: "n",
        ref: 1,
      });
    }
    const events = Array.from(Deno.readDirSync(`${bus}/events`), ({ name }) => name);
    assert.equal(events.length, isTaken ? 2 : 1, said);
  }
});
