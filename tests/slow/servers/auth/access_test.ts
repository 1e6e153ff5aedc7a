/** The options of `ollie hub` for access: files of tokens, addresses, origins and certificates. */
import assert from "node:assert/strict";
import { Tokens } from "../../../../lib/servers/hub/mod.ts";
import { ask, bearer, fetchStatus, TOKENS } from "../../../servers/auth/access_requests.ts";
import { BytesReader, writeAll } from "../../../servers/hub/bytes_reader.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { handshakeText, RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { until } from "../../../support/deadline.ts";
import { ollie } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Returns the status of the answer to a handshake: 101, or another one. */
async function handshakeStatus(port: number, headers: Record<string, string>): Promise<number> {
  try {
    using _ = await RawWebSocket.connect(port, { headers });
    return 101;
  } catch (error) {
    return Number(/^HTTP\/1\.1 (\d+)/.exec((error as Error).message)?.[1]);
  }
}

Deno.test("an invalid file of tokens is refused, with the line and the reason", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/tokens`;
  for (
    const [text, reason] of [
      ["\n\n", "the file is empty; add a token with ollie token add, or write a comment, which begins with #"],
      [
        "a alice all\n\nb",
        "line 3: the name after the token is missing; write TOKEN NAME PERMISSION... [expires=TIME]",
      ],
      [
        "a pub=color",
        "line 1: the name after the token is missing; write TOKEN NAME PERMISSION... [expires=TIME]",
      ],
      ["a/b alice all", "line 1: a token has only letters, digits and -._~!#$%&'*+^`|"],
      ["é alice all", "line 1: a token has only letters, digits and -._~!#$%&'*+^`|"],
      ["a alice:b all", 'line 1: the name "alice:b" contains ":", "*" or ">"; use another name'],
      ["a * all", 'line 1: the name "*" contains ":", "*" or ">"; use another name'],
      ["a alice all\r\n# between\r\na bob all", "line 3: an earlier line has the same token; remove one"],
      [
        "a alice read=color",
        'line 1: "read=color" is not a permission; write pub=FILTER, sub=FILTER, schedule=FILTER, priority=N, work=GROUP or link',
      ],
      [
        "a alice color",
        'line 1: "color" is not a permission; write pub=FILTER, sub=FILTER, schedule=FILTER, priority=N, work=GROUP or link',
      ],
      ["a alice all expires=soon", 'line 1: "soon" is not a time; write one such as 2099-12-24T18:00Z'],
      [
        "a alice all expires=2027-01-01 expires=2028-01-01",
        "line 1: there are two times at which the token expires; remove one",
      ],
      ["a alice pub=", 'line 1: the filter "" is empty: to match every event, use >'],
      [
        "a alice sub=a.>.b",
        'line 1: the filter "a.>.b" has > before its end: > stands last; to match any one segment, use *',
      ],
      [
        "a alice sub=a.b.c.d.e.f.g.h.i.j.k.*.*",
        'line 1: the filter "a.b.c.d.e.f.g.h.i.j.k.*.*" has 13 parts between dots and colons, but a filter with ' +
        "more than one * may have only 12: use one *, or end it earlier with >",
      ],
      ["a alice pub=a..b", 'line 1: the filter "a..b" has an empty segment: to match any one segment there, use *'],
    ]
  ) {
    await assert.rejects(Tokens.parse(text), { message: reason });
  }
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

Deno.test("a hub without tokens refuses foreign host names that resolve to it, at every address", async () => {
  using directory = temporaryDirectory();
  const listen = ["--listen", "0.0.0.0:0", "--anonymous"];
  await using open = await HubProcess.start(...listen, "--allow-origin", "http://bus.example");
  await using both = await hubWithTokens(directory.path, ...listen);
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
  // The page that a browser shows names the remedy.
  using connection = await Deno.connect({ hostname: "127.0.0.1", port: both.port });
  await writeAll(
    connection,
    new TextEncoder().encode("GET / HTTP/1.1\r\nHost: bus.example\r\nConnection: close\r\n\r\n"),
  );
  assert.match(
    new TextDecoder().decode(await new BytesReader(connection).rest()),
    /^HTTP\/1\.1 403 .*\r\nthis hub .*, or allow "bus\.example" with --allow-origin http:\/\/bus\.example \(.*\)\n$/s,
  );
});

Deno.test("a hub on loopback refuses pages of other sites and foreign host names", async () => {
  await using hub = await HubProcess.start(
    "--allow-origin",
    "https://app.example",
    "--allow-origin=http://10.0.0.1:3000/",
  );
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
