/// <reference lib="dom" />
/** `POST /login`: browsers keep a token in a cookie, for requests to which a page cannot add headers. */
import assert from "node:assert/strict";
import { Access } from "../../../lib/servers/auth/access.ts";
import { Tokens } from "../../../lib/servers/hub/mod.ts";
import { LocalHub } from "../hub/local_hub.ts";
import { RawWebSocket } from "../hub/raw_websocket.ts";

const tokens = await Tokens.parse("l1mited bob sub=color\n");

/** Logs in. Returns the cookie and its attributes. */
async function login(url: string, headers: Record<string, string>, method = "POST"): Promise<string | null> {
  const response = await fetch(`${url}/login`, { method, headers });
  await response.body?.cancel();
  return response.status === 204 ? response.headers.get("set-cookie") : `${response.status}`;
}

Deno.test("a cookie has the permissions of its token, and neither other sites nor scripts can use it", async () => {
  const site = "https://bus.example";
  await using hub = await LocalHub.start("mem:", { tokens, allowedOrigins: [site] });
  const { url, port } = hub;
  const cookie = `ollie-${port}=l1mited`;
  assert.equal(await login(url, { authorization: "Bearer l1mited" }), `${cookie}; HttpOnly; SameSite=Strict`);
  const behindProxy = await login(url, { authorization: "Bearer l1mited", origin: site });
  assert.equal(behindProxy, `${cookie}; HttpOnly; Secure; SameSite=Strict`);
  assert.equal(await login(url, {}, "DELETE"), `ollie-${port}=; Max-Age=0; HttpOnly; SameSite=Strict`);
  assert.equal(await login(url, { authorization: "Bearer wrong" }), "401");
  assert.equal(await login(url, { cookie }), "401");
  assert.equal(await login(url, { authorization: "Bearer l1mited", origin: "https://evil.example" }), "403");

  const headers = { cookie: `other=1; ${cookie}` };
  const fetchStatus = async (path: string, init: RequestInit) => {
    const response = await fetch(url + path, init);
    await response.body?.cancel();
    return response.status;
  };
  assert.equal(await fetchStatus("/sub/color", { headers }), 200);
  assert.equal(await fetchStatus("/sub/shape", { headers }), 403);
  assert.equal(await fetchStatus("/sub/color", { headers: { cookie: `ollie-${port}=wrong` } }), 401);
  assert.equal(await fetchStatus("/sub/color", { headers: { cookie: "ollie-1=l1mited" } }), 401);
  assert.equal(await fetchStatus("/sub/color", { headers: { ...headers, authorization: "Bearer wrong" } }), 401);
  // A page on another port belongs to the same site, so its requests have the cookie.
  const other = { ...headers, origin: "http://127.0.0.1:1" };
  assert.equal(await fetchStatus("/pub/color", { method: "POST", headers: other }), 403);
  await assert.rejects(RawWebSocket.connect(port, { headers: other }), { message: /^HTTP\/1\.1 403 / });
  using peer = await RawWebSocket.connect(port, { headers });
  await peer.subscribe("color");
});

Deno.test("with anonymous access, a client with the cookie of a revoked token counts as a client without a token", async () => {
  await using hub = await LocalHub.start("mem:", { tokens, anonymous: true });
  using peer = await RawWebSocket.connect(hub.port, { headers: { cookie: `ollie-${hub.port}=gone` } });
  await peer.subscribe("shape");
});

Deno.test("a cookie returns a token whole when that has a semicolon or a percent sign", async () => {
  const token = 'a;b%41"c';
  const authenticate = (sent: string) => Promise.resolve(sent === token ? new Access({ subscribe: ["a"] }) : undefined);
  await using hub = await LocalHub.start("mem:", { tokens: { authenticate } });
  const [cookie] = (await login(hub.url, { authorization: `Bearer ${token}` }))?.split(";") ?? [];
  using peer = await RawWebSocket.connect(hub.port, { headers: { cookie } });
  await peer.subscribe("a");
});
