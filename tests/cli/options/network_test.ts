/** The addresses that servers listen at. */
import assert from "node:assert/strict";
import { parseListen, parseListenPort } from "../../../lib/cli/options/network.ts";

Deno.test("an address to listen at has the same meaning with and without tcp:", () => {
  const hosts = { "": "127.0.0.1", ":": "127.0.0.1", "0.0.0.0:": "0.0.0.0", "example:": "example", "[::1]:": "::1" };
  for (const [written, hostname] of Object.entries(hosts)) {
    for (const text of [`${written}80`, `tcp:${written}80`]) {
      assert.deepEqual(parseListen("--listen", text), { transport: "tcp", hostname, port: 80 }, text);
    }
  }
});

Deno.test("an address to listen at is refused without a valid port", () => {
  for (const text of ["", "example", "tcp:", "unix:", "65536", "::1:80", "http://example:80", "/run/ollie"]) {
    assert.throws(() => parseListen("--9p", text), /--9p takes HOST:PORT or PORT/, text);
  }
});

Deno.test("only 9P listens at a Unix socket", () => {
  assert.deepEqual(parseListen("--listen", "unix:80"), { transport: "unix", path: "80" });
  assert.throws(() => parseListenPort("--mqtt", "unix:/s"), /cannot use --mqtt unix:\/s: .*ollie hub --9p unix:\/s/);
});
