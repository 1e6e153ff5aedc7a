/** The two requests by which Home Assistant logs in. tests/integration runs its library. */
import assert from "node:assert/strict";
import { Access } from "../../../lib/servers/hub/mod.ts";
import { Tokens } from "../../../lib/servers/ntfy/mod.ts";
import { serveDirectory } from "./served_directory.ts";

type Fields = Record<string, string>;

const tokens = await Tokens.parse("ana-t0ken ana pub=alerts\nsigned-t0ken shop pub=alerts secret=s3cret\n");

const basic = (password: string) => ({ authorization: `Basic ${btoa(`ana:${password}`)}` });
const BEARER = { authorization: "Bearer ana-t0ken" };

/** Returns the user name of the account, or the status of an error. */
async function fetchUser(url: string, headers: Fields = {}): Promise<string | number> {
  const response = await fetch(`${url}/v1/account`, { headers });
  return (await response.json()).username ?? response.status;
}

function requestToken(url: string, headers: Fields, query = ""): Promise<Response> {
  return fetch(`${url}/v1/account/token${query}`, { method: "POST", headers, body: '{"label":"Home Assistant"}' });
}

Deno.test("a server without tokens reports the user * and ten counters, also with a proxy's password", async () => {
  await using served = serveDirectory();
  const { username, stats } = await (await fetch(`${served.url}/v1/account`, { headers: basic("proxy") })).json();
  assert.deepEqual([username, Object.values(stats)], ["*", Array(10).fill(0)]);
});

Deno.test("the account has the name of a valid token", async () => {
  for (const anonymous of [false, true]) {
    await using served = serveDirectory({ tokens, anonymous });
    const logins = [basic("ana-t0ken"), BEARER, basic("wrong"), {}];
    const users = await Promise.all(logins.map((headers) => fetchUser(served.url, headers)));
    assert.deepEqual(users, ["ana", "ana", 401, anonymous ? "*" : 401]);
  }
});

Deno.test("the account of a token without a name is not that of an anonymous client", async () => {
  await using served = serveDirectory({ tokens: { authenticate: () => Promise.resolve(Access.full()) } });
  assert.equal(await fetchUser(served.url, BEARER), "user");
});

Deno.test("a Basic login gets its password as its token, which no cache may store", async () => {
  await using served = serveDirectory({ tokens });
  const response = await requestToken(served.url, basic("ana-t0ken"));
  assert.deepEqual(await response.json(), { token: "ana-t0ken" });
  assert.equal(response.headers.get("cache-control"), "no-store");
});

Deno.test("a request without a plain and valid Basic login gets no token", async () => {
  await using served = serveDirectory({ tokens, anonymous: true });
  await using open = serveDirectory();
  const cookie = `ollie-${new URL(served.url).port}=ana-t0ken`;
  const query = `?auth=${btoa(basic("ana-t0ken").authorization)}`;
  for (
    const [name, status, url, headers, search] of [
      ["no login", 403, served.url, {}],
      ["a Bearer token", 403, served.url, BEARER],
      ["a cookie", 403, served.url, { cookie }],
      ["a login in the URL", 403, served.url, {}, query],
      ["a login in the URL, beside a wrong password", 403, served.url, basic("wrong"), query],
      ["a page", 403, served.url, { ...basic("ana-t0ken"), origin: served.url }],
      ["a wrong password", 401, served.url, { ...basic("wrong-t0ken"), cookie }],
      ["an empty password", 401, served.url, { ...basic(""), cookie }],
      ["a token for signed webhooks", 401, served.url, basic("signed-t0ken")],
      ["a proxy's password", 403, open.url, basic("proxy-t0ken")],
    ] as const
  ) {
    const response = await requestToken(url, headers, search);
    assert.doesNotMatch(await response.text(), /t0ken/, name);
    assert.equal(response.status, status, name);
  }
});
