/** A client at a server that knows only the basic protocol. */
import assert from "node:assert/strict";
import { BareServer } from "../../servers/hub/bare_server.ts";
import { until } from "../../support/deadline.ts";
import { Recorder } from "./recorder.ts";

Deno.test("a client subscribes and unsubscribes in the basic form at a server without extensions", async () => {
  await using server = new BareServer();
  await using recorder = new Recorder(server.url, { timing: { negotiateMs: 1 } });
  recorder.subscribe("user:7");
  const [subscription] = recorder.client.subscriptions;
  await until("the subscription", () => server.received.length > 0);
  recorder.client.subscriptions.remove(subscription);
  await until("its cancellation", () => server.received.length > 1);
  assert.deepEqual(server.received, [
    { type: "__subscribe", id: "", payload: { topic: "user:7" } },
    { type: "__unsubscribe", id: "", payload: { topic: "user:7" } },
  ]);
});
