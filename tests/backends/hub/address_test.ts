/** The addresses at which a client reaches a hub. */
import assert from "node:assert/strict";
import { parseHubAddress } from "../../../lib/backends/hub/address.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { ollie } from "../../support/ollie.ts";
import { takeTexts } from "../../support/reading.ts";

Deno.test("https: stands for wss:", () => {
  assert.deepEqual(parseHubAddress("HTTPS://:secret@a/ollie/"), { url: "wss://a/ollie/", token: "secret" });
});

Deno.test("ollie pub takes the URL that a hub prints", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using events = bus.subscribe("color");
  assert.match(hub.url, /^http:/);
  assert.equal((await ollie(["pub", "-d", "red", hub.url, "color"])).stderr, "");
  assert.deepEqual(await takeTexts(events, 1), ["red"]);
});

Deno.test("a Spoke resolves a path against the location of its page", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using events = bus.subscribe("color");
  const script = `
    import { Spoke } from ${JSON.stringify(import.meta.resolve("../../../lib/spoke/mod.ts"))};
    const spoke = new Spoke("/");
    await spoke.publish("color", 1);
    await spoke.close();`;
  const args = ["eval", `--location=${hub.url}/app/page?a=b#c`, script];
  assert((await new Deno.Command(Deno.execPath(), { args, stderr: "inherit" }).output()).success);
  assert.deepEqual(await takeTexts(events, 1), ["1"]);
});
