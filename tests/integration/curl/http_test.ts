/** A hub with `curl`. */
import assert from "node:assert/strict";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { Running } from "../../support/ollie.ts";

Deno.test("curl publishes an event and follows a stream", async () => {
  await using hub = await HubProcess.start();
  await using follower = new Running(["curl", "-sN", `${hub.url}/sub/color`]);
  // The first lines arrive once the stream has begun.
  while (await follower.stdout.next() !== "");
  await using publisher = new Running(["curl", "-si", "-d", "red", `${hub.url}/pub/color`]);
  assert.equal(await publisher.stdout.next(), "HTTP/1.1 200 OK\r");
  for (let line; !(line = await follower.stdout.next())?.startsWith("data: ");) assert(line !== undefined);
  await using next = new Running(["curl", "-s", "--data-binary", "@-", `${hub.url}/pub/color`]);
  await next.write("blue\n");
  await next.closeInput();
  assert.match(await next.stdout.next() ?? "", /^\{"id":"2","time":"[^"]+"\}$/);
  let line;
  while (!(line = await follower.stdout.next())?.startsWith("data: ")) assert(line !== undefined);
  assert.match(line ?? "", /^data: \{"type":"color","id":"","payload":"blue\\n","at":"2","time":"[^"]+"\}$/);
  follower.signal("SIGTERM");
  await follower.status;
  await hub.untilMetric("streams", 0);
});
