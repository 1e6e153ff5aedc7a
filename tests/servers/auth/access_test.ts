/** Access to a hub: tokens, pages of other sites, host names that resolve to this machine, TLS. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/directory/mod.ts";
import { type ServeHubOptions, Tokens } from "../../../lib/servers/hub/mod.ts";
import { until } from "../../support/deadline.ts";
import { ollie } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { BytesReader, writeAll } from "../hub/bytes_reader.ts";
import { EventStream } from "../hub/event_stream.ts";
import { HubProcess } from "../hub/hub_process.ts";
import { LocalHub } from "../hub/local_hub.ts";
import { handshakeText, RawWebSocket } from "../hub/raw_websocket.ts";

const TOKENS = `# who may do what

all-1 alice
  pub.2   bob  pub=color pub=session.*.state\tsub=color
sub~3 carol sub=session.> sub=message.sent:*
pub~4 dave pub=>
`;

const bearer = (token: string) => ({ Authorization: `Bearer ${token}` });

/** Returns the status of an answer, and its body. */
async function ask(url: string, init?: RequestInit): Promise<[status: number, body: string]> {
  const response = await fetch(url, init);
  return [response.status, await response.text()];
}

/** Returns the status of a request that names another Host or Origin than `fetch` would. */
async function fetchStatus(port: number, headers: Record<string, string>, request = "GET /healthz"): Promise<number> {
  using connection = await Deno.connect({ hostname: "127.0.0.1", port });
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
  await writeAll(connection, new TextEncoder().encode(`${request} HTTP/1.1\r\n${lines.join("")}\r\n`));
  return Number((await new BytesReader(connection).takeUntil("\r\n"))?.split(" ")[1]);
}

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
        "a alice\n\nb",
        "line 3: the name after the token is missing; write TOKEN NAME [pub=FILTER]... [sub=FILTER]... [work=GROUP]... [link] [expires=TIME]",
      ],
      [
        "a pub=color",
        "line 1: the name after the token is missing; write TOKEN NAME [pub=FILTER]... [sub=FILTER]... [work=GROUP]... [link] [expires=TIME]",
      ],
      ["a/b alice", "line 1: a token has only letters, digits and -._~!#$%&'*+^`|"],
      ["é alice", "line 1: a token has only letters, digits and -._~!#$%&'*+^`|"],
      ["a alice:b", 'line 1: the name "alice:b" has one of :*>; use another name'],
      ["a *", 'line 1: the name "*" has one of :*>; use another name'],
      ["a alice\r\n# between\r\na bob", "line 3: an earlier line has the same token; remove one"],
      [
        "a alice read=color",
        'line 1: "read=color" is not a permission; write pub=FILTER, sub=FILTER, work=GROUP or link',
      ],
      ["a alice color", 'line 1: "color" is not a permission; write pub=FILTER, sub=FILTER, work=GROUP or link'],
      ["a alice expires=soon", 'line 1: "soon" is not a time; write one such as 2027-12-24T18:00Z'],
      [
        "a alice expires=2027-01-01 expires=2028-01-01",
        "line 1: there are two times at which the token expires; remove one",
      ],
      ["a alice pub=", 'line 1: the filter "" is empty: to match every event, use >'],
      [
        "a alice sub=a.>.b",
        'line 1: the filter "a.>.b" has > before its end: > stands last; to match any one segment, use *',
      ],
      [
        "a alice sub=a.b.c.d.e.f.g.h.i.j.k.*.*",
        'line 1: the filter "a.b.c.d.e.f.g.h.i.j.k.*.*" has 13 parts between dots and colons, and with several * ' +
        "only 12 are allowed: use one *, or end it earlier with >",
      ],
      ["a alice pub=a..b", 'line 1: the filter "a..b" has an empty segment: to match any one segment there, use *'],
    ]
  ) {
    await assert.rejects(Tokens.parse(text), { message: reason });
  }
  Deno.writeTextFileSync(path, "a/b alice");
  const refused = await ollie(["hub", "--listen", "0", "--tokens", path]);
  assert.deepEqual([refused.code, refused.stderr.split(": ", 3)], [1, ["ollie hub", `--tokens ${path}`, "line 1"]]);
  const { code, stderr } = await ollie(["hub", "--listen", "0", "--tokens", `${path}.none`]);
  assert.deepEqual([code, stderr], [1, `ollie hub: cannot read --tokens ${path}.none: no such file or directory\n`]);
});

/** Serves a bus with {@linkcode TOKENS}. */
async function serveWithTokens(bus = "mem:", options: ServeHubOptions = {}): Promise<LocalHub> {
  return await LocalHub.start(bus, { tokens: await Tokens.parse(TOKENS), ...options });
}

/** Starts `ollie hub` with {@linkcode TOKENS}. */
async function hubWithTokens(directory: string, ...args: readonly string[]): Promise<HubProcess> {
  Deno.writeTextFileSync(`${directory}/tokens`, TOKENS);
  return await HubProcess.start("--tokens", `${directory}/tokens`, ...args);
}

Deno.test("the hub accepts a token as Bearer and as a subprotocol, and answers a wrong or missing one with 401", async () => {
  await using hub = await serveWithTokens();
  const unknown = "this hub does not know that token, or it has expired; ask its operator for one\n";
  for (const path of ["/pub/color", "/sub/color", "/metrics"]) {
    const method = path.startsWith("/pub") ? "POST" : "GET";
    const inUrl = method === "POST" ? ", or for a webhook as ?token=TOKEN" : "";
    const needed = `this hub requires a token; send it as Authorization: Bearer TOKEN${inUrl}\n`;
    assert.deepEqual(await ask(hub.url + path, { method }), [401, needed]);
    for (const token of ["all-2", "all-1x", "all-", "ALL-1", "alice", "#"]) {
      assert.deepEqual(await ask(hub.url + path, { method, headers: bearer(token) }), [401, unknown]);
    }
    assert.deepEqual(await ask(hub.url + path, { method, headers: { Authorization: "Basic all-1" } }), [401, needed]);
    const response = await fetch(hub.url + path, { method });
    assert.equal(
      response.headers.get("www-authenticate"),
      method === "POST" ? 'Basic realm="ollie", Bearer' : "Bearer",
    );
    await response.body?.cancel();
  }
  // These answers contain no events.
  assert.equal((await ask(`${hub.url}/healthz`))[0], 200);
  assert.equal((await ask(`${hub.url}/`))[0], 200);

  assert.equal((await ask(`${hub.url}/pub/color`, { method: "POST", headers: bearer("all-1") }))[0], 201);
  assert.equal((await ask(`${hub.url}/metrics`, { headers: { authorization: "bearer all-1" } }))[0], 200);
  const connect = (headers: Record<string, string>, ...protocols: string[]) =>
    RawWebSocket.connect(hub.port, { headers, protocols });
  for (const protocols of [[], ["ollie.token.all-2"], ["ollie.token."], ["all-1"], ["ollie.v1"]]) {
    await assert.rejects(connect({}, ...protocols), { message: /^HTTP\/1\.1 401 / }, protocols.join());
  }
  await assert.rejects(connect(bearer("wrong"), "ollie.token.all-1"), { message: /^HTTP\/1\.1 401 / });
  for (
    const [headers, protocols, picked] of [
      [bearer("all-1"), [], undefined],
      [{}, ["ollie.v1", "ollie.token.all-1"], "ollie.v1"],
      [{}, ["ollie.token.all-1", "ollie.batch.v1"], "ollie.batch.v1"],
      [{}, ["ollie.token.all-1"], "ollie.token.all-1"],
    ] as const
  ) {
    using peer = await connect(headers, ...protocols);
    assert.equal(peer.protocol, picked);
    await peer.subscribe("color");
  }
  assert.equal(await fetchStatus(hub.port, { Host: "localhost", Authorization: "Bearer all-1" }, "GET /metrics"), 200);
});

Deno.test("a client can ask which topics its token allows it to read", async () => {
  await using hub = await serveWithTokens();
  const authenticate = async (token: string) => {
    const [status, body] = await ask(`${hub.url}/access`, { headers: bearer(token) });
    if (status !== 200) return status;
    const { name, subscribe, clients } = JSON.parse(body);
    return { name, subscribe, clients };
  };
  const subscribe = [">", "direct:alice", "direct:alice.>"];
  assert.deepEqual(await authenticate("all-1"), { name: "alice", subscribe, clients: 0 });
  assert.equal(await authenticate("all-2"), 401);
  await using open = await LocalHub.start();
  assert.deepEqual(JSON.parse((await ask(`${open.url}/access`))[1]).subscribe, [">"]);
});

Deno.test("the hub refuses requests that a token does not allow, and accepts the others", async () => {
  await using hub = await serveWithTokens();
  const cases = {
    // A token with neither pub= nor sub= allows everything.
    "all-1": { pub: ["color", "session.a", "direct:bob"], noPub: [], sub: ["color", ">", "*", "a.*"], noSub: [] },
    "pub.2": {
      pub: ["color", "session.a.state"],
      noPub: ["number", "session.a", "session.a.b.state", "color.red"],
      sub: ["color"],
      noSub: ["number", "*", ">", "color.>", "colo*"],
    },
    "sub~3": {
      pub: [],
      noPub: ["color", "session.a"],
      sub: ["session.>", "session.*", "session.a.*.b", "message.sent:*", "message.sent:conv-1"],
      noSub: [">", "*", "session", "message.sent", "message.seen:conv-1", "message.>", "message.*", "*.a"],
    },
    "pub~4": { pub: ["color", "direct:alice"], noPub: [], sub: [], noSub: ["color", ">"] },
  };
  for (const [token, { pub, noPub, sub, noSub }] of Object.entries(cases)) {
    using peer = await RawWebSocket.connect(hub.port, { headers: bearer(token) });
    const post = (topic: string) => ask(`${hub.url}/pub/${topic}`, { method: "POST", headers: bearer(token) });
    for (const type of pub) {
      await peer.say({ type, payload: 1, ref: type });
      assert.deepEqual((await peer.hear()).payload.ref, type, `${token} ${type}`);
      assert.equal((await post(type))[0], 201);
    }
    for (const type of noPub) {
      await peer.say({ type, payload: 1, ref: type });
      const { payload } = await peer.hear();
      assert.match(payload.reason, new RegExp(`^\\w+ may not publish "${type}"$`));
      assert.deepEqual([payload.topic, payload.ref], [type, type]);
      assert.deepEqual(await post(type), [403, `${payload.reason}\n`]);
    }
    for (const topic of noSub) {
      for (const asked of [{ topic }, { topic: [...sub, topic] }, { topic, replay: 0 }, { topic, after: "1" }]) {
        await peer.say({ type: "__subscribe", payload: asked });
        const { type, payload } = await peer.hear();
        assert.deepEqual([type, payload.topic], ["__error", topic], `${token} ${topic}`);
        assert(payload.reason.includes(`may not subscribe to ${JSON.stringify(topic)}`), payload.reason);
      }
      const [status, body] = await ask(`${hub.url}/sub/${topic}`, { headers: bearer(token) });
      assert.deepEqual([status, body.includes(`may not subscribe to ${JSON.stringify(topic)}`)], [403, true]);
    }
    await peer.subscribe(...sub);
    for (const topic of sub) {
      await using _ = await EventStream.open(`${hub.url}/sub/${topic}`, bearer(token));
    }
  }
});

Deno.test("an event for direct:NAME reaches only NAME, not >, a replay or a stream", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  await using hub = await serveWithTokens(bus);
  await using served = new DirectoryBus(bus);
  await served.publish("direct:bob", "old");
  const messages = ["direct:alice", "direct:bob", "direct:bob.more", "direct", "direct:", "direct.bob", "color"];

  // Alice's token allows everything but this.
  using alice = await RawWebSocket.connect(hub.port, { headers: bearer("all-1") });
  for (const topic of ["direct:bob", "direct:bob.>", "direct:carol"]) {
    for (const more of [{}, { replay: "all" }]) {
      await alice.say({ type: "__subscribe", payload: { topic, ...more } });
      assert.match((await alice.hear()).payload.reason, /^alice may not subscribe to "direct:/);
    }
    assert.equal((await ask(`${hub.url}/sub/${topic}?replay=all`, { headers: bearer("all-1") }))[0], 403);
  }
  await alice.subscribe(">", "*", "direct:*", "direct:alice", "direct:*.>");
  using past = await RawWebSocket.connect(hub.port, { headers: bearer("all-1") });
  await past.say({ type: "__subscribe", payload: { topic: ["direct:*", ">"], replay: "all" } });
  assert.equal((await past.hear()).type, "__subscribed");
  await using stream = await EventStream.open(`${hub.url}/sub/%3E?replay=all`, bearer("all-1"));
  await using direct = await EventStream.open(`${hub.url}/sub/direct:*`, bearer("all-1"));

  // Bob's token allows color and the events for bob.
  using bob = await RawWebSocket.connect(hub.port, { headers: bearer("pub.2") });
  await bob.say({ type: "__subscribe", payload: { topic: "direct:*" } });
  assert.match((await bob.hear()).payload.reason, /^bob may not subscribe to "direct:\*"$/);
  await bob.say({ type: "__subscribe", payload: { topic: "direct:bob", replay: "all" } });
  assert.deepEqual([(await bob.hear()).payload, (await bob.hear()).type], ["old", "__subscribed"]);
  await bob.subscribe("direct:bob.>");

  for (const topic of messages) {
    if (topic !== "direct:") await served.publish(topic, topic);
  }
  const forAlice = ["direct:alice", "direct", "direct.bob", "color"];
  assert.deepEqual((await alice.take(4)).map(({ payload }) => payload), forAlice);
  assert.deepEqual((await past.take(4)).map(({ payload }) => payload), forAlice);
  for (const topic of forAlice) assert.equal(JSON.parse((await stream.event()).data).payload, topic);
  assert.equal(JSON.parse((await direct.event()).data).payload, "direct:alice");
  assert.deepEqual((await bob.take(2)).map(({ payload }) => payload), ["direct:bob", "direct:bob.more"]);
  for (const peer of [alice, past, bob]) assert.deepEqual(await peer.settled(), []);
});

Deno.test("--anonymous accepts a client without a token, but refuses one with a wrong token", async () => {
  using directory = temporaryDirectory();
  await using hub = await hubWithTokens(directory.path, "--anonymous");
  assert.equal((await ask(`${hub.url}/pub/color`, { method: "POST" }))[0], 201);
  assert.equal((await ask(`${hub.url}/pub/color`, { method: "POST", headers: bearer("wrong") }))[0], 401);
  assert.deepEqual(await ask(`${hub.url}/pub/number`, { method: "POST", headers: bearer("pub.2") }), [
    403,
    'bob may not publish "number"\n',
  ]);
  using peer = await RawWebSocket.connect(hub.port);
  await peer.say({ type: "__subscribe", payload: { topic: "direct:alice" } });
  assert.match((await peer.hear()).payload.reason, /^this connection may not subscribe to "direct:alice"$/);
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
    /^HTTP\/1\.1 403 .*\r\nthis hub .*, or allow "bus\.example" with --allow-origin http:\/\/bus\.example\n$/s,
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
      allowed ? 201 : 403,
      said,
    );
    assert.equal(await handshakeStatus(port, headers), allowed ? 101 : 403, said);
  }
  await hub.untilMetric("sockets", 0);
  const { code, stderr } = await ollie(["hub", "--allow-origin", "app.example"]);
  assert.equal(code, 2);
  assert.match(stderr, /^ollie hub: --allow-origin takes an origin such as https:\/\/example\.com, not "app\.example"/);
});

Deno.test("a page of an allowed origin can read answers and errors, and needs a preflight to send a token", async () => {
  await using hub = await serveWithTokens("mem:", { allowedOrigins: ["https://app.example"] });
  const origin = { Origin: "https://app.example" };
  const preflight = await fetch(`${hub.url}/pub/color`, {
    method: "OPTIONS",
    headers: {
      ...origin,
      "Access-Control-Request-Method": "POST",
      "Access-Control-Request-Headers": "authorization,content-type,ollie-header-color",
    },
  });
  assert.deepEqual([preflight.status, await preflight.text()], [204, ""]);
  const allowed = (name: string) => preflight.headers.get(`access-control-allow-${name}`)?.split(/, */) ?? [];
  assert.deepEqual(allowed("origin"), ["https://app.example"]);
  assert(allowed("methods").includes("POST"));
  assert.deepEqual(allowed("headers"), ["authorization", "content-type", "ollie-header-color"]);
  assert.match(preflight.headers.get("vary") ?? "", /\borigin$/);

  for (
    const [method, path, token, status] of [
      ["POST", "/pub/color", "all-1", 201],
      ["POST", "/pub/a..b", "all-1", 400],
      ["POST", "/pub/color", "wrong", 401],
      ["POST", "/pub/number", "pub.2", 403],
      ["GET", "/pub/color", "all-1", 405],
      ["GET", "/metrics", "all-1", 200],
      ["GET", "/nothing", "all-1", 404],
    ] as const
  ) {
    const response = await fetch(hub.url + path, { method, headers: { ...origin, ...bearer(token) } });
    await response.body?.cancel();
    const said = `${method} ${path} ${token}`;
    assert.equal(response.status, status, said);
    assert.equal(response.headers.get("access-control-allow-origin"), "https://app.example", said);
    assert.match(response.headers.get("vary") ?? "", /\borigin$/, said);
  }
  await using stream = await EventStream.open(`${hub.url}/sub/color`, { ...origin, ...bearer("all-1") });
  assert.equal(stream.response.headers.get("access-control-allow-origin"), "https://app.example");
  // Other origins, and the hub's own pages, receive none of these headers.
  const strange = await fetch(`${hub.url}/healthz`, { headers: { Origin: "https://evil.example" } });
  const own = await fetch(`${hub.url}/healthz`, { headers: { Origin: hub.url } });
  for (const response of [strange, own]) {
    await response.body?.cancel();
    assert.equal(response.headers.get("access-control-allow-origin"), null);
  }
  assert.deepEqual([strange.status, own.status], [403, 200]);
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
