/** `ollie later` finds the schedules of the users of a hub. */
import assert from "node:assert/strict";
import { HubBus, openRawBus } from "../../../lib/backends/mod.ts";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { ollie } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("ollie later cancel takes the key of a delayed event, also one that a token has scheduled", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`);
  await using hub = await serveHub(bus, { port: 0, tokens: await Tokens.parse("1 ann all\n2 bob all") });
  const options = { due: "2999-01-01", key: "k" };
  await using ann = new HubBus(hub.url, { token: "1" });
  await using bob = new HubBus(hub.url, { token: "2" });
  await ann.publish("a", "", options);
  const others = [await ann.publish("b", "", options), await bob.publish("a", "", options)];
  const { code } = await ollie(["later", "cancel", "-t", "a", "--author", "ann", `sqlite:${directory.path}/bus`, "k"]);
  assert.equal(code, 0);
  assert.deepEqual((await bus.later?.list())?.map(({ id }) => id).sort(), others.map(({ id }) => id).sort());
});
