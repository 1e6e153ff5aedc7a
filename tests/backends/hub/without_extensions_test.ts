/** A client at a server that knows only the basic protocol. */
import assert from "node:assert/strict";
import { AGREEMENT } from "../../../lib/protocols/hub/agreement.ts";
import { BareServer } from "../../servers/hub/bare_server.ts";
import { ScriptedHub } from "../../servers/hub/scripted_hub.ts";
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

Deno.test("a client sends a server without extensions each filter once, and none that needs an extension", async () => {
  await using server = new BareServer();
  await using recorder = new Recorder(server.url, { timing: { negotiateMs: 1 } });
  recorder.subscribe("user:7");
  await server.subscribed("user:7");
  for (const filter of ["user:7", "user:*"]) recorder.subscribe(filter);
  recorder.subscribe("user:8", "start");
  recorder.subscribe("user:9");
  await server.subscribed("user:9");
  assert.deepEqual(recorder.told, ["opened", "refused user:*: unsupported", "refused user:8: unsupported"]);
  const requests = ["user:7", "user:9"].map((topic) => ({ type: "__subscribe", id: "", payload: { topic } }));
  assert.deepEqual(server.received, requests);
});

Deno.test("a client asks for its filters again when the server agrees to the extensions late", async () => {
  await using hub = new ScriptedHub({ echoes: true, answer: null });
  await using recorder = new Recorder(hub.url, { timing: { negotiateMs: 1 } });
  const topic = ["key:%2A", "user:7"];
  for (const filter of topic) recorder.subscribe(filter);
  const peer = await hub.next();
  for (const _ of topic) await peer.expect("__subscribe");
  peer.raw(AGREEMENT);
  assert.deepEqual((await peer.expect("__unsubscribe")).payload, { topic: "key:*" });
  assert.deepEqual((await peer.next()).payload, { topic, replay: 0, via: true });
});
