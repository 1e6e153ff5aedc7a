/** The token in a Basic login, which a hub and an ntfy server read alike. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../lib/backends/mod.ts";
import { Access, type TokenVerifier } from "../../lib/servers/auth/access.ts";
import { serveHub } from "../../lib/servers/hub/mod.ts";
import { serveNtfy } from "../../lib/servers/ntfy/mod.ts";

Deno.test("a hub and an ntfy server find the same token in a Basic login", async () => {
  const seen = new Set<string>();
  const tokens: TokenVerifier = {
    authenticate(token) {
      seen.add(token);
      return Promise.resolve(new Access({ name: "ann", publish: ["a"] }));
    },
  };
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false, tokens });
  await using ntfy = serveNtfy(bus, { port: 0, tokens });
  const logins = { "ann:t0ken": "t0ken", ":t0ken": "t0ken", "ann:v1:t0ken:": "v1:t0ken:", "t0ken:": "t0ken" };
  for (const url of [`${hub.url}/pub/a`, `${ntfy.url}/a`]) {
    for (const [login, token] of Object.entries(logins)) {
      seen.clear();
      const response = await fetch(url, { method: "POST", headers: { authorization: `Basic ${btoa(login)}` } });
      await response.body?.cancel();
      assert.deepEqual([response.ok, [...seen]], [true, [token]], `${login} at ${url}`);
    }
  }
});
