/** Events that `curl` publishes. */
import assert from "node:assert/strict";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { RecordingBus } from "../../servers/hub/routes/recording_bus.ts";
import { Running } from "../../support/ollie.ts";

Deno.test("an event does not keep the content type that curl adds to -d", async () => {
  await using bus = new RecordingBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using curl = new Running(["curl", "-s", "-d", "red", `${hub.url}/pub/color`]);
  assert.match(await curl.stdout.next() ?? "", /^\{"id":"1"/);
  assert.equal(bus.options[0]?.headers, undefined);
});
