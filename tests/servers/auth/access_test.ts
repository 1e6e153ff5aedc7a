/** Access to a hub: tokens, pages of other sites, host names that resolve to this machine, TLS. */
import assert from "node:assert/strict";
import { escapeFilter } from "../../../lib/core/filter/foreign_wildcard.ts";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { Access, type ServeHubOptions, Tokens } from "../../../lib/servers/hub/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { EventStream } from "../hub/event_stream.ts";
import { LocalHub } from "../hub/local_hub.ts";
import { RawWebSocket } from "../hub/raw_websocket.ts";
import { ask, bearer, fetchStatus, TOKENS } from "./access_requests.ts";

/** Serves a bus with {@linkcode TOKENS}. */
async function serveWithTokens(bus = "mem:", options: ServeHubOptions = {}): Promise<LocalHub> {
  return await LocalHub.start(bus, { tokens: await Tokens.parse(TOKENS), ...options });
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

  assert.equal((await ask(`${hub.url}/pub/color`, { method: "POST", headers: bearer("all-1") }))[0], 200);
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
      [{}, ["ollie.token.all-1", "ollie.v1"], "ollie.v1"],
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
  const subscribe = [">", "direct:alice"];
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
      assert.deepEqual((await peer.hear()).payload.receipts?.[0][0], type, `${token} ${type}`);
      assert.equal((await post(type))[0], 200);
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
      const [status, body] = await ask(`${hub.url}/sub/${encodeURIComponent(escapeFilter(topic))}`, {
        headers: bearer(token),
      });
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
  const messages = [
    "direct:alice",
    "direct:bob",
    "direct:bob.more",
    "direct:alice.lee",
    "direct",
    "direct:",
    "direct.bob",
    "color",
  ];

  // Alice's token allows everything but this.
  using alice = await RawWebSocket.connect(hub.port, { headers: bearer("all-1") });
  for (const topic of ["direct:bob", "direct:bob.>", "direct:carol", "direct:alice.lee", "direct:alice.>"]) {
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

  for (const topic of messages) {
    if (topic !== "direct:") await served.publish(topic, topic);
  }
  const forAlice = ["direct:alice", "direct", "direct.bob", "color"];
  assert.deepEqual((await alice.take(4)).map(({ payload }) => payload), forAlice);
  assert.deepEqual((await past.take(4)).map(({ payload }) => payload), forAlice);
  for (const topic of forAlice) assert.equal(JSON.parse((await stream.event()).data).payload, topic);
  assert.equal(JSON.parse((await direct.event()).data).payload, "direct:alice");
  assert.deepEqual((await bob.take(1)).map(({ payload }) => payload), ["direct:bob"]);
  for (const peer of [alice, past, bob]) assert.deepEqual(await peer.settled(), []);
});

Deno.test("a name with dots or colons shares its private topic with no other name", () => {
  const names = ["ann", "ann.lee", "ann%2Elee", "ann:lee", "ann.>", "ann.*", "*", "*.lee", ".ann", "ann.", "ann@a.org"];
  const clients = names.map((name) => new Access({ name }));
  for (const owner of clients) {
    const topic = `direct:${owner.recipient}`;
    assert.deepEqual(clients.filter((client) => client.maySubscribe(topic)), [owner], topic);
    assert.deepEqual(clients.filter((client) => client.mayRead(topic)), [owner], topic);
  }
});

Deno.test("an Access refuses an option that is unknown or has the wrong type", () => {
  const mistakes: object[] = [{ work: "mail-eu" }, { link: "false" }, { name: 17 }, { expires: null }, { expiry: 1 }];
  for (const options of [...mistakes, { secrets: ["s3cret", "undefined"] }]) {
    assert.throws(() => new Access(options), { code: "invalid", message: new RegExp(Object.keys(options)[0]) });
  }
});

Deno.test("a client reads its direct events under its name as a topic writes it", () => {
  const ann = new Access({ name: "Ann Lee" });
  assert(ann.maySubscribe("direct:Ann%20Lee") && ann.mayRead("direct:Ann%20Lee"));
  assert.deepEqual([ann.readable, new Access({}).readable], [["direct:Ann%20Lee"], []]);
  assert(!new Access({ name: "Ann%20Lee" }).mayRead("direct:Ann%20Lee"));
});

Deno.test("a right with a last * covers each id, which may have dots", () => {
  const allows = (right: string) => new Access({ filters: { subscribe: [right] } }).maySubscribe("a.b:*");
  assert.deepEqual(["a.*", "a.*.>", "a.b:*.>", "a.>", "a.b:*", "*.b:*"].filter(allows), [
    "a.*",
    "a.>",
    "a.b:*",
    "*.b:*",
  ]);
  const access = new Access({ filters: { publish: ["a.*"], subscribe: ["a.*"] } });
  const topics = ["a.b:ann.lee", "a.b.c"];
  assert.deepEqual(topics.map((topic) => [access.mayPublish(topic), access.mayRead(topic)]), [[true, true], [
    false,
    false,
  ]]);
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
      ["POST", "/pub/color", "all-1", 200],
      ["POST", "/pub/a..b", "all-1", 400],
      ["POST", "/pub/color", "wrong", 401],
      ["POST", "/pub/number", "pub.2", 403],
      ["DELETE", "/pub/color", "all-1", 405],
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

Deno.test("a full Access may schedule an event on each topic", () => {
  assert(Access.full().maySchedule("color"));
});

Deno.test("an Access that expires at Infinity has no end", () => {
  assert.equal(new Access({ expires: Infinity }).expires, undefined);
});
