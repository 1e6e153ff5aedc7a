/** ntfy's port reads a text in the charset that its `Content-Type` names. */
import assert from "node:assert/strict";
import { declareType, toLatin1, toUtf16 } from "../../core/event/encoded_payloads.ts";
import { parseMessages, serveDirectory } from "./served_directory.ts";

Deno.test("a message arrives as its text when a request or an event names a charset", async () => {
  await using served = serveDirectory();
  const post = async (path: string, body: Uint8Array<ArrayBuffer>, type: string) =>
    await (await fetch(served.url + path, { method: "POST", body, ...declareType(type) })).text();
  await post("/door", toLatin1("Tür"), "text/plain; charset=ISO-8859-1");
  await post("/", toUtf16('{"topic":"door","message":"Tür"}'), "application/json; charset=utf-16");
  await post("/", new TextEncoder().encode('\ufeff{"topic":"door","message":"Tür"}'), "application/json");
  await served.bus.publish("door", toLatin1("Tür"), declareType("text/plain; charset=latin1"));
  const messages = parseMessages(await (await fetch(`${served.url}/door/json?poll=1`)).text());
  assert.deepEqual(messages, Array(4).fill({ event: "message", topic: "door", message: "Tür" }));
});
