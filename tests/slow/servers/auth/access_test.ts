/** The options of `ollie hub` for access: files of tokens, addresses, origins and certificates. */
import assert from "node:assert/strict";
import { ask, bearer, fetchStatus, handshakeStatus, TOKENS } from "../../../servers/auth/access_requests.ts";
import { BytesReader, writeAll } from "../../../servers/hub/bytes_reader.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { handshakeText, RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { until } from "../../../support/deadline.ts";
import { ollie } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("ollie hub names a file of tokens that is invalid or missing", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/tokens`;
  Deno.writeTextFileSync(path, "a/b alice all");
  const refused = await ollie(["hub", "--listen", "0", "--tokens", path]);
  assert.deepEqual([refused.code, refused.stderr.split(": ", 3)], [1, ["ollie hub", `--tokens ${path}`, "line 1"]]);
  const { code, stderr } = await ollie(["hub", "--listen", "0", "--tokens", `${path}.none`]);
  assert.deepEqual([code, stderr], [1, `ollie hub: cannot read --tokens ${path}.none: no such file or directory\n`]);
});

/** Starts `ollie hub` with {@linkcode TOKENS}. */
async function hubWithTokens(directory: string, ...args: readonly string[]): Promise<HubProcess> {
  Deno.writeTextFileSync(`${directory}/tokens`, TOKENS);
  return await HubProcess.start("--tokens", `${directory}/tokens`, ...args);
}

Deno.test("--anonymous accepts a client without a token, but refuses one with a wrong token", async () => {
  using directory = temporaryDirectory();
  await using hub = await hubWithTokens(directory.path, "--anonymous");
  assert.equal((await ask(`${hub.url}/pub/color`, { method: "POST" }))[0], 200);
  assert.equal((await ask(`${hub.url}/pub/color`, { method: "POST", headers: bearer("wrong") }))[0], 401);
  assert.deepEqual(await ask(`${hub.url}/pub/number`, { method: "POST", headers: bearer("pub.2") }), [
    403,
    'bob may not publish "number"\n',
  ]);
  using peer = await RawWebSocket.connect(hub.port);
  await peer.say({ type: "__subscribe", payload: { topic: "direct:alice" } });
  assert.match((await peer.hear()).payload.reason, /^a client without a token may not subscribe to "direct:alice"$/);
  await peer.subscribe(">");
  await peer.say({ type: "direct:alice", payload: 1 }, { type: "color", payload: 2 });
  // If the hub had sent the first event to this client, it would have arrived first.
  assert.equal((await peer.hear()).type, "color");
});

Deno.test("a hub that other machines can reach does not start without a choice of access", async () => {
  using directory = temporaryDirectory();
  for (const listen of ["0.0.0.0:0", "[::]:0"]) {
    const { code, stderr } = await ollie(["hub", "--listen", listen]);
    assert.equal(code, 2);
    assert.match(
      stderr,
      /^ollie hub: other machines can reach \S+: name the tokens of its clients with --tokens FILE/,
    );
  }
  await using closed = await hubWithTokens(directory.path, "--listen", "0.0.0.0:0");
  // This hub requires a token, which a page of another site does not have. So it accepts any host name.
  assert.equal(await fetchStatus(closed.port, { Host: "bus.example" }), 200);
  assert.equal(await fetchStatus(closed.port, { Host: "bus.example", Origin: "http://bus.example" }), 200);
  assert.equal(await fetchStatus(closed.port, { Host: "bus.example", Origin: "https://evil.example" }), 403);
  assert.equal(await handshakeStatus(closed.port, {}), 401);
  assert.equal(await handshakeStatus(closed.port, bearer("all-1")), 101);
});

Deno.test("a hub with --anonymous names the remedy when it refuses a foreign host name", async () => {
  using directory = temporaryDirectory();
  await using hub = await hubWithTokens(directory.path, "--listen", "0.0.0.0:0", "--anonymous");
  using connection = await Deno.connect({ hostname: "127.0.0.1", port: hub.port });
  await writeAll(
    connection,
    new TextEncoder().encode("GET / HTTP/1.1\r\nHost: bus.example\r\nConnection: close\r\n\r\n"),
  );
  assert.match(
    new TextDecoder().decode(await new BytesReader(connection).rest()),
    /^HTTP\/1\.1 403 .*\r\nthis hub .*, or allow "bus\.example" with --allow-origin http:\/\/bus\.example \(.*\)\n$/s,
  );
});

Deno.test("--allow-origin takes origins, and can be repeated", async () => {
  await using hub = await HubProcess.start(
    "--allow-origin",
    "https://app.example",
    "--allow-origin=http://10.0.0.1:3000/",
  );
  for (
    const [origin, status] of [["https://app.example", 200], ["http://10.0.0.1:3000", 200], [
      "http://a.example",
      403,
    ]] as const
  ) {
    assert.equal(await fetchStatus(hub.port, { Host: "localhost", Origin: origin }), status, origin);
  }
  const { code, stderr } = await ollie(["hub", "--allow-origin", "app.example"]);
  assert.equal(code, 2);
  assert.match(stderr, /^ollie hub: --allow-origin takes an origin such as https:\/\/example\.com, not "app\.example"/);
});

Deno.test("a hub refuses a certificate without its key, and missing files", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/none.pem`;
  for (const option of ["--cert", "--key"]) {
    const { code, stderr } = await ollie(["hub", "-l", "0", option, path]);
    assert.equal(code, 2);
    assert.match(stderr, /^ollie hub: --cert and --key go together/);
  }
  const missing = await ollie(["hub", "-l", "0", "--cert", path, "--key", path]);
  assert.deepEqual([missing.code, missing.stderr], [
    1,
    `ollie hub: cannot read --cert ${path}: no such file or directory\n`,
  ]);
  Deno.writeTextFileSync(path, "this is not a certificate\n");
  const wrong = await ollie(["hub", "-l", "0", "--cert", path, "--key", path]);
  assert.equal(wrong.code, 1);
  assert.match(wrong.stderr, /^ollie hub: cannot listen at 127\.0\.0\.1:\d+: .+\n$/);
});

Deno.test("clients that leave right after a handshake with a token keep no file descriptors", async () => {
  using directory = temporaryDirectory();
  await using hub = await hubWithTokens(directory.path);
  const headers = bearer("all-1");
  using _first = await RawWebSocket.connect(hub.port, { headers });
  const before = hub.openFiles;
  for (let i = 0; i < 200; i++) {
    using connection = await Deno.connect({ hostname: "127.0.0.1", port: hub.port });
    await writeAll(connection, new TextEncoder().encode(handshakeText(hub.port, { headers })));
  }
  using _last = await RawWebSocket.connect(hub.port, { headers });
  await until("the hub has closed their connections", () => hub.openFiles <= before + 5);
});
