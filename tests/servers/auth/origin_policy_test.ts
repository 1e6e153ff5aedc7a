/** A hub refuses pages of other sites, host names that an attacker makes resolve to it, and unexpected proxies. */
import assert from "node:assert/strict";
import { Tokens } from "../../../lib/servers/hub/mod.ts";
import { LocalHub } from "../hub/local_hub.ts";
import { ask, bearer, fetchStatus, handshakeStatus, TOKENS } from "./access_requests.ts";

const tokens = await Tokens.parse(TOKENS);

Deno.test("a hub on loopback refuses pages of other sites and foreign host names", async () => {
  await using hub = await LocalHub.start("mem:", { allowedOrigins: ["https://app.example", "http://10.0.0.1:3000"] });
  const { port } = hub;
  for (
    const [headers, allowed] of [
      [{ Host: `127.0.0.1:${port}` }, true],
      [{ Host: `localhost:${port}` }, true],
      [{ Host: `LOCALHOST:${port}` }, true],
      [{ Host: "localhost" }, true],
      [{ Host: "127.9.9.9:1" }, true],
      [{ Host: `[::1]:${port}` }, true],
      [{ Host: "app.localhost" }, true],
      [{ Host: "app.example" }, true],
      [{ Host: "10.0.0.1:3000" }, true],
      [{ Host: "10.0.0.1" }, false],
      [{ Host: "evil.example" }, false],
      [{ Host: `evil.example:${port}` }, false],
      [{ Host: "127.0.0.1.evil.example" }, false],
      [{ Host: "localhost.evil.example" }, false],
      [{ Host: "evillocalhost" }, false],
      [{ Host: "128.0.0.1" }, false],
      [{ Host: `127.0.0.1:${port}`, Origin: `http://127.0.0.1:${port}` }, true],
      [{ Host: `localhost:${port}`, Origin: `http://localhost:${port}` }, true],
      [{ Host: `127.0.0.1:${port}`, Origin: "https://app.example" }, true],
      [{ Host: `127.0.0.1:${port}`, Origin: "http://10.0.0.1:3000" }, true],
      [{ Host: `127.0.0.1:${port}`, Origin: `http://localhost:${port}` }, false],
      [{ Host: `127.0.0.1:${port}`, Origin: `https://127.0.0.1:${port}` }, false],
      [{ Host: `127.0.0.1:${port}`, Origin: "http://127.0.0.1:1" }, false],
      [{ Host: `127.0.0.1:${port}`, Origin: "http://app.example" }, false],
      [{ Host: `127.0.0.1:${port}`, Origin: "https://app.example.evil.example" }, false],
      [{ Host: `127.0.0.1:${port}`, Origin: "https://evil.example" }, false],
      [{ Host: `127.0.0.1:${port}`, Origin: "null" }, false],
      [{ Host: "evil.example", Origin: "http://evil.example" }, false],
      [{ Host: "evil.example", Origin: "https://app.example" }, false],
    ] as const
  ) {
    const said = JSON.stringify(headers);
    assert.equal(await fetchStatus(port, headers), allowed ? 200 : 403, said);
    assert.equal(
      await fetchStatus(port, { ...headers, "Content-Length": "0" }, "POST /pub/color"),
      allowed ? 200 : 403,
      said,
    );
    assert.equal(await handshakeStatus(port, headers), allowed ? 101 : 403, said);
  }
  await hub.untilMetric("sockets", 0);
});

Deno.test("a hub names the remedy for a page that is opened as a file", async () => {
  await using hub = await LocalHub.start();
  assert.match(`${await ask(`${hub.url}/healthz`, { headers: { origin: "null" } })}`, /^403,.*serve it by HTTP/);
});

Deno.test("a hub without tokens refuses foreign host names that resolve to it, at every address", async () => {
  const options = { hostname: "0.0.0.0", anonymous: true };
  await using open = await LocalHub.start("mem:", { ...options, allowedOrigins: ["http://bus.example"] });
  await using both = await LocalHub.start("mem:", { ...options, tokens });
  for (const hub of [open, both]) {
    const { port } = hub;
    for (
      const [headers, allowed] of [
        [{ Host: "evil.example" }, false],
        [{ Host: `evil.example:${port}` }, false],
        [{ Host: `evil.example:${port}`, Origin: `http://evil.example:${port}` }, false],
        [{ Host: `1.2.3.4.evil.example:${port}` }, false],
        [{ Host: `evil.example@192.0.2.1:${port}` }, false],
        [{ Host: `192.0.2.1:${port}` }, true],
        [{ Host: `192.0.2.1:${port}`, Origin: `http://192.0.2.1:${port}` }, true],
        [{ Host: `192.0.2.1:${port}`, Origin: "http://evil.example" }, false],
        [{ Host: `[2001:db8::1]:${port}` }, true],
        [{ Host: `localhost:${port}` }, true],
        [{ Host: "bus.example" }, hub === open],
        [{ Host: "bus.example", Origin: "http://bus.example" }, hub === open],
      ] as const
    ) {
      const said = `${hub === open} ${JSON.stringify(headers)}`;
      assert.equal(await fetchStatus(port, headers) === 200, allowed, said);
      assert.equal(await handshakeStatus(port, headers) === 101, allowed, said);
    }
  }
});

Deno.test("a hub on loopback refuses a proxy unless it trusts one, even with a valid token", async () => {
  for (const options of [{}, { tokens }]) {
    await using hub = await LocalHub.start("mem:", options);
    for (const name of ["forwarded", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"]) {
      const headers = { [name]: "", ...bearer("all-1") };
      assert.match(`${await ask(`${hub.url}/pub/a`, { method: "POST", headers })}`, /^403,.*--trust-proxy/);
      assert.equal(await handshakeStatus(hub.port, headers), 403);
    }
  }
});

Deno.test("a hub that expects strangers serves a proxy", async () => {
  for (const options of [{ trustedProxies: ["127.0.0.1"] }, { hostname: "0.0.0.0" }]) {
    await using hub = await LocalHub.start("mem:", { anonymous: true, ...options });
    assert.equal(await handshakeStatus(hub.port, { "x-forwarded-for": "192.0.2.7" }), 101);
  }
});
