/** Tokens over TLS. */
import assert from "node:assert/strict";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { RawWebSocket } from "../../servers/hub/raw_websocket.ts";
import { within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { certificate } from "../../support/certificate.ts";

Deno.test("a hub with a certificate accepts https and wss, and neither http nor ws", async () => {
  using directory = temporaryDirectory();
  const [cert, key] = await certificate(directory.path, "hub");
  await using hub = await HubProcess.start("--cert", cert, "--key", key);
  assert.match(hub.url, /^https:\/\/127\.0\.0\.1:\d+$/);
  const url = hub.url.replace("127.0.0.1", "localhost");
  using client = Deno.createHttpClient({ caCerts: [Deno.readTextFileSync(cert)] });
  const get = (path: string, init: RequestInit = {}) => fetch(url + path, { ...init, client });

  assert.equal(await (await get("/healthz")).text(), "ok\n");
  const own = await get("/healthz", { headers: { Origin: url } });
  assert.deepEqual([own.status, await own.text()], [200, "ok\n"]);
  const other = await get("/healthz", { headers: { Origin: url.replace("https", "http") } });
  assert.equal(other.status, 403);
  await other.body?.cancel();

  const socket = await connectWss(hub.port, Deno.readTextFileSync(cert));
  const response = await get("/sub/color");
  const events = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  await events.read();
  await (await get("/pub/color", { method: "POST", body: "red" })).text();
  const { value } = await within(events.read(), "an event");
  assert.match(value ?? "", /data: \{"type":"color","id":"","payload":"red","at":"[^"]+","time":"[^"]+"\}\n\n/);
  await events.cancel();
  assert.equal(await socket.next(), '{"type":"color","id":"","payload":"red"}');
  socket.close();

  await assert.rejects(RawWebSocket.connect(hub.port));
  await assert.rejects(fetch(`http://127.0.0.1:${hub.port}/healthz`));
});

/**
 * Returns a WebSocket over TLS, written by hand, that has subscribed to `color`. The platform's WebSocket cannot be
 * told which certificate to trust.
 */
async function connectWss(port: number, caCert: string): Promise<{ next(): Promise<string>; close(): void }> {
  const connection = await Deno.connectTls({
    hostname: "localhost",
    port,
    caCerts: [caCert],
    alpnProtocols: ["http/1.1"],
  });
  const peer = await RawWebSocket.over(connection, {
    headers: { Host: `localhost:${port}`, Origin: `https://localhost:${port}` },
  });
  await peer.subscribe("color");
  return { next: () => peer.text(), close: () => peer[Symbol.dispose]() };
}
