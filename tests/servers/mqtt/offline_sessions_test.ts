/** The sessions and wills of a server whose bus stores none. */
import assert from "node:assert/strict";
import { OfflineSessions } from "../../../lib/servers/mqtt/offline_sessions.ts";
import { MqttSession } from "../../../lib/servers/mqtt/session.ts";
import { secondsLater } from "../../support/clock.ts";
import { awaitReady, takeTexts } from "../../support/reading.ts";
import { type Connect, DURABLE, PacketClient } from "./packet_client.ts";
import { serveMemory } from "./served_directory.ts";

/** Connects and disconnects, and returns whether the session was there. */
async function isKept(url: string, fields: Connect = DURABLE, reasonCode = 0): Promise<boolean> {
  using client = await PacketClient.connect(url, fields);
  await client.disconnect({ reasonCode });
  // The server saves the end of that connection before it opens the next session.
  using _ = await PacketClient.connect(url, { ...DURABLE, clientId: "barrier" });
  return client.isSessionPresent;
}

function withWill(clientId: string, willDelayInterval: number, sessionExpiryInterval: number): Connect {
  const will = { topic: "gone", payload: clientId, properties: { willDelayInterval } };
  return { clientId, will, properties: { sessionExpiryInterval } };
}

Deno.test("in memory, a session is kept as long as its client wants", async () => {
  await using served = await serveMemory({ log() {} });
  const connections = [[{}, false], [{ properties: {} }, true], [{}, false], [{ clean: true }, false]] as const;
  for (const [fields, expected] of connections) {
    assert.equal(await isKept(served.url, { ...DURABLE, ...fields }), expected);
  }
  for (const [seconds, expected] of [[3000, true], [6000, true], [9700, false]] as const) {
    using _ = secondsLater(seconds);
    assert.equal(await isKept(served.url), expected, `after ${seconds} s`);
  }
});

Deno.test("in memory, a will is due after its delay, at the end of its session, or at that of the server", async () => {
  await using served = await serveMemory({ log() {} });
  await using events = await awaitReady(served.bus.subscribe("gone"));
  for (const fields of [withWill("last", 900, 900), withWill("delay", 60, 900), withWill("end", 900, 70)]) {
    await isKept(served.url, fields, 4);
  }
  using _ = secondsLater(100);
  assert.deepEqual(await takeTexts(events, 2), ["delay", "end"]);
  await served.close();
  assert.deepEqual(await takeTexts(events, 1), ["last"]);
});

Deno.test("in memory, an expired session leaves its shared subscription", async () => {
  await using served = await serveMemory({ log() {} });
  await using events = await awaitReady(served.bus.subscribe("gone"));
  using away = await PacketClient.connect(served.url, DURABLE);
  await away.subscribe("$share/s/a");
  await away.disconnect();
  await isKept(served.url, withWill("sweep", 60, 60), 4);
  await served.bus.publish("a", "old");
  using _ = secondsLater(4000);
  await takeTexts(events, 1);
  using client = await PacketClient.connect(served.url);
  await client.subscribe("$share/s/a");
  await client.publish("a", "new");
  assert.deepEqual(await client.texts(1), ["new"]);
});

Deno.test("beyond the limit, the user with the most loses the oldest sessions", () => {
  const offline = new OfflineSessions();
  const add = (user: string, client: string, size = 1) =>
    offline.add({ user, client, lease: client, size, session: new MqttSession() });
  add("ann", "a", 2);
  for (const client of "bcde") add("eve", client);
  assert.equal(offline.take({ user: "eve", client: "b" }, "another lease"), undefined);
  assert.equal(offline.take({ user: "eve", client: "c" })?.lease, "c");
  assert.deepEqual(offline.takeExcess(4).map(({ client }) => client), ["b"]);
  assert.deepEqual(offline.takeExcess(0).map(({ client }) => client), ["a", "d", "e"]);
});
