/** The control message `__inbox`. */
import assert from "node:assert/strict";
import { HubBus } from "../../../../lib/backends/mod.ts";
import { Access, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { LocalHub } from "../local_hub.ts";

Deno.test("a hub answers __inbox with the inbox of the client's user", async () => {
  await using hub = await LocalHub.start("mem:", { tokens: await Tokens.parse("s3cret ann pub=double") });
  await using ann = new HubBus(hub.url, { token: "s3cret" });
  assert.equal(await ann.inbox(), new Access({ name: "ann" }).inbox);
});
