/** The messages with QoS 2 that a client has yet to release. */
import assert from "node:assert/strict";
import { PacketClient } from "./packet_client.ts";
import { serveSqlite } from "./served_directory.ts";

const DEVICE = { clientId: "device", clean: false, protocolVersion: 4 } as const;

Deno.test("a client of version 3.1.1 may have more than a thousand messages in flight, and repeat them", async () => {
  await using served = await serveSqlite();
  const ids = [...Array.from({ length: 1200 }, (_, index) => index + 1), 65_535];
  for (const dup of [false, true]) {
    using client = await PacketClient.connect(served.url, DEVICE);
    const fields = { cmd: "publish", topic: "a", qos: 2, retain: false, dup } as const;
    await client.send(...ids.map((messageId) => ({ ...fields, messageId, payload: `${messageId}` })));
    for (const id of ids) assert.equal((await client.next("pubrec")).messageId, id);
    await client.disconnect();
  }
  const events = served.bus.subscribe("a", { from: "start", until: "now" });
  assert.deepEqual(await Array.fromAsync(events, (event) => Number(event.text())), ids);
});
