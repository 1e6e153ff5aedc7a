/** `ollie ntfy` with the client of ntfy. */
import assert from "node:assert/strict";
import { messagesIn, output, serveDirectory } from "../../ntfy/serve_fixtures.ts";
import { Running } from "../../support/ollie.ts";

Deno.test("the command of ntfy publishes and subscribes", async () => {
  await using served = serveDirectory();
  const backup = `${served.url}/backup`;
  const options = ["--title", "Backup", "--tags", "warning", "--priority", "max"];
  await output("ntfy", "publish", ...options, backup, "full");
  const details = { title: "Backup", priority: 5, tags: ["warning"] };
  const message = { event: "message", topic: "backup", message: "full", ...details };
  assert.deepEqual(messagesIn(await output("ntfy", "subscribe", "--poll", backup)), [message]);
  await using subscriber = new Running(["ntfy", "subscribe", "--since", "all", backup]);
  assert.deepEqual(messagesIn(await subscriber.stdout.next() ?? ""), [message]);
  await served.bus.publish("backup", "done");
  const next = { event: "message", topic: "backup", message: "done" };
  assert.deepEqual(messagesIn(await subscriber.stdout.next() ?? ""), [next]);
});
