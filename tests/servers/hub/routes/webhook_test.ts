/** Webhooks to `POST /pub/TOPIC`: tokens in URLs, signatures, the sender's headers, and repeated deliveries. */
import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { gzipSync } from "node:zlib";
import { DirectoryBus } from "../../../../lib/backends/directory/directory_bus.ts";
import { TTL_HEADER } from "../../../../lib/core/event/headers.ts";
import { createHubHandler, type HubTransport, serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { serveNtfy } from "../../../../lib/servers/ntfy/mod.ts";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { storedTexts, take } from "../../../support/reading.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";
import { RawWebSocket } from "../raw_websocket.ts";
import { RecordingBus } from "./recording_bus.ts";

const SECRET = "100% s3cret";
const STANDARD_KEY = "the key of the shop";
const TOKENS = `
plain+t0ken plain pub=hook.>
other-t0ken other pub=hook.>
github-t0ken github pub=hook.> secret=${encodeURIComponent(SECRET)}
shop-t0ken shop pub=hook.> secret=whsec_${btoa(STANDARD_KEY)}
all-t0ken alice all
sub-t0ken reader pub=hook.> sub=hook.>
work-t0ken worker pub=hook.> work=g
link-t0ken linker pub=hook.> link
`;

type Fields = Record<string, string>;
type Body = string | Uint8Array<ArrayBuffer>;

/** Serves a directory with {@linkcode TOKENS}. Its clock can be set forward. */
async function served(transport: HubTransport = "deno") {
  const cleanup = new AsyncDisposableStack();
  const { path } = cleanup.use(temporaryDirectory());
  const clock = { aheadMs: 0 };
  const bus = cleanup.use(new DirectoryBus(path, { clock: () => BigInt(Date.now() + clock.aheadMs) * 1_000_000n }));
  const logged: string[] = [];
  const log = (line: string) => void logged.push(line);
  const tokens = await Tokens.parse(TOKENS);
  const options = { port: 0, transport, tokens, trustedProxies: ["127.0.0.1"], dashboard: false, log, onRefused: log };
  const hub = cleanup.use(await serveHub(bus, options));
  const post = async (target: string, headers: Fields = {}, body: Body = "1") => {
    const response = await fetch(`${hub.url}${target}`, { method: "POST", headers, body });
    return { status: response.status, text: await response.text(), headers: response.headers };
  };
  const headersOfLast = async () => {
    await using events = bus.subscribe(">", { from: { last: 1 } });
    const [event] = await take(events, 1);
    return event.headers ?? {};
  };
  const stored = () => storedTexts(bus);
  const close = () => cleanup.disposeAsync();
  return { path, clock, hub, logged, post, headersOfLast, stored, [Symbol.asyncDispose]: close };
}

const basic = (login: string) => ({ authorization: `Basic ${btoa(login)}` });
const bearer = (token: string) => ({ authorization: `Bearer ${token}` });

function signedByGitHub(body: Body, delivery: string, secret = SECRET): Fields {
  const signature = createHmac("sha256", secret).update(body).digest("hex");
  return { "x-github-delivery": delivery, "x-hub-signature-256": `sha256=${signature}` };
}

function signedByAtlassian(body: string, id: string, idHeader = "x-atlassian-webhook-identifier"): Fields {
  return { [idHeader]: id, "x-hub-signature": signedByGitHub(body, id)["x-hub-signature-256"] };
}

function signedByShop(body: string, id: string, seconds = Math.floor(Date.now() / 1000)): Fields {
  const signature = createHmac("sha256", STANDARD_KEY).update(`${id}.${seconds}.${body}`).digest("base64");
  return { "webhook-id": id, "webhook-timestamp": `${seconds}`, "webhook-signature": `v1,${signature}` };
}

const GITHUB = "/pub/hook.a?token=github-t0ken";
const SHOP = "/pub/hook.a?token=shop-t0ken";
const PLAIN = "/pub/hook.a?token=plain+t0ken";

Deno.test("a token that may only publish is accepted in the URL, and by Basic authentication", async () => {
  await using hub = await served();
  await hub.post(PLAIN, {}, "query");
  await hub.post("/pub/hook.a?token=plain%2Bt0ken", bearer("of-the-sender"), "encoded");
  await hub.post("/pub/hook.a", basic("anyone:plain+t0ken"), "password");
  await hub.post("/pub/hook.a", basic("plain+t0ken:"), "user");
  assert.equal((await hub.post("/pub/color?token=plain+t0ken")).status, 403);
  for (const token of ["", "unknown"]) assert.equal((await hub.post(`/pub/hook.a?token=${token}`)).status, 401);
  assert.deepEqual(await hub.stored(), ["encoded", "password", "query", "user"]);
  assert.equal((await hub.headersOfLast())["published-by"], "plain");
});

Deno.test("a token that can do more than publish is refused in the URL, and by Basic authentication", async () => {
  await using hub = await served();
  for (const token of ["all-t0ken", "sub-t0ken", "work-t0ken", "link-t0ken"]) {
    const responses = [await hub.post(`/pub/hook.a?token=${token}`), await hub.post("/pub/hook.a", basic(`:${token}`))];
    for (const { status, text } of responses) {
      assert.equal(status, 403);
      assert.match(text, /it can do more than publish; .* ollie token add FILE NAME --pub FILTER/);
    }
  }
  assert.deepEqual(await hub.stored(), []);
});

Deno.test("a token in the URL opens no other path", async () => {
  await using hub = await served();
  for (const path of ["/sub/hook.a", "/last/hook.a", "/metrics", "/access", "/work"]) {
    const response = await fetch(`${hub.hub.url}${path}?token=all-t0ken`, { headers: basic(":all-t0ken") });
    assert.equal(response.status, 401, await response.text());
  }
});

Deno.test("a page is not asked for a password, and the one that it sends for a proxy is not a token", async () => {
  await using hub = await served();
  const page = { origin: hub.hub.url, ...basic("ann:for-the-proxy") };
  assert.equal((await hub.post("/pub/hook.a", page)).headers.get("www-authenticate"), "Bearer");
  const cookie = `ollie-${new URL(hub.hub.url).port}=all-t0ken`;
  assert.equal((await hub.post("/pub/hook.a", { ...page, cookie })).status, 200);
});

for (const transport of ["deno", "ws"] as const) {
  Deno.test(`a check of a URL gets the same 200 for any token and topic, on ${transport}`, async () => {
    await using hub = await served(transport);
    const targets = [PLAIN, GITHUB, "/pub/hook.a?token=unknown", "/pub/a..b?token=all-t0ken&ollie-due=never"];
    for (const [method, text] of [["GET", "nothing was published; use POST\n"], ["HEAD", ""]]) {
      for (const target of targets) {
        for (const headers of [{}, basic("any:plain+t0ken"), basic("any:unknown")]) {
          const response = await fetch(hub.hub.url + target, { method, headers });
          assert.deepEqual([response.status, await response.text()], [200, text], `${method} ${target}`);
        }
      }
    }
    assert.deepEqual([await hub.stored(), hub.logged], [[], []]);
  });

  Deno.test(`a POST that a redirect has turned into a GET fails, on ${transport}`, async () => {
    await using hub = await served(transport);
    await using front = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
      const { pathname, search } = new URL(request.url);
      return Response.redirect(hub.hub.url + pathname + search, 301);
    });
    const requests = [["/pub/hook.a", {}], ["/pub", {}], ["/pub/", {}], [GITHUB, {
      "x-github-event": "push",
    }]] as const;
    for (const [target, headers] of requests) {
      const response = await fetch(`http://127.0.0.1:${front.addr.port}${target}`, {
        method: "POST",
        headers,
        body: "1",
      });
      assert.match(`${response.status} ${await response.text()}`, /^405 .*POST/, target);
    }
    const get = async (init: RequestInit) => {
      const response = await fetch(`${hub.hub.url}/pub/hook.a`, init);
      await response.body?.cancel();
      return response.status;
    };
    assert.equal(await get({ headers: { authorization: "Bearer all-t0ken" } }), 405);
    assert.equal(await get({ headers: basic("any:plain+t0ken") }), 200);
    assert.equal(await get({ method: "HEAD" }), 200);
  });

  Deno.test(`no log, response, metric or event has a token or a secret, on ${transport}`, async () => {
    await using hub = await served(transport);
    const copies = { "x-request-uri": "/pub/hook.a?token=github%2Dt0ken", "x-copy": "github-t0ken" };
    const responses = [
      await hub.post(GITHUB, { ...signedByGitHub("1", "a"), ...copies }),
      await hub.post(GITHUB, signedByGitHub("2", "b")),
      await hub.post(GITHUB, { origin: "https://example.org" }),
      await hub.post(`${GITHUB}&ollie-due=never`),
      await hub.post("/pub/a..b?token=github-t0ken"),
      await hub.post("/nowhere?token=github-t0ken"),
      await hub.post("/pub/color?token=github-t0ken"),
      await hub.post("/pub/hook.a?token=all-t0ken"),
      await hub.post("/pub/hook.a?token=unknown-t0ken"),
    ];
    assert.deepEqual(responses.map(({ status }) => status), [200, 401, 403, 400, 400, 404, 403, 403, 401]);
    const shown = [...hub.logged, ...responses.map(({ text }) => text), JSON.stringify(await hub.headersOfLast())];
    for (const path of ["/metrics", "/connections"]) {
      shown.push(await (await fetch(`${hub.hub.url}${path}`, { headers: bearer("all-t0ken") })).text());
    }
    assert.match(hub.logged[0], /^cannot accept the webhook: its x-hub-signature-256 is wrong; /);
    assert.doesNotMatch(shown.join("\n"), /t0ken|s3cret/);
  });
}

Deno.test("a wrong or missing signature gets 401, stores nothing, and leaves the delivery id unused", async () => {
  await using hub = await served();
  for (
    const [target, headers] of [
      [GITHUB, signedByGitHub("forged", "a", "another secret")],
      [GITHUB, signedByGitHub("another body", "a")],
      [GITHUB, { "x-github-delivery": "a" }],
      [SHOP, signedByShop("another body", "a")],
      [SHOP, signedByShop("forged", "a", 1614265330)],
      [SHOP, { "webhook-id": "a" }],
    ] as const
  ) assert.equal((await hub.post(target, headers, "forged")).status, 401);
  assert.deepEqual(await hub.stored(), []);
  assert(!exists(`${hub.path}/work`) && !exists(`${hub.path}/headers`));
  await hub.post(GITHUB, signedByGitHub("pushed", "a"), "pushed");
  await hub.post(SHOP, signedByShop("paid", "a"), "paid");
  assert.deepEqual(await hub.stored(), ["paid", "pushed"]);
});

Deno.test("the X-Hub-Signature of Jira and Bitbucket is verified", async () => {
  await using hub = await served();
  assert.equal((await hub.post(GITHUB, signedByAtlassian("signed", "a"), "forged")).status, 401);
  assert.equal((await hub.post(GITHUB, signedByAtlassian("signed", "a"), "signed")).status, 200);
  assert.deepEqual(await hub.stored(), ["signed"]);
  assert.equal((await hub.headersOfLast())["x-hub-signature"], undefined);
});

Deno.test("a signature with SHA-1 is refused with its cause", async () => {
  await using hub = await served();
  const signature = `sha1=${createHmac("sha1", SECRET).update("1").digest("hex")}`;
  const { status, text } = await hub.post(GITHUB, { "x-hub-signature": signature });
  assert.match(`${status} ${text}`, /^401 cannot accept the webhook: its x-hub-signature does not use SHA-256; /);
});

Deno.test("a signature covers the bytes that were sent", async () => {
  await using hub = await served();
  const [binary, compressed] = [Uint8Array.of(0xff, 0, 0xfe), new Uint8Array(gzipSync("text"))];
  assert.equal((await hub.post(GITHUB, signedByGitHub(binary, "a"), binary)).status, 200);
  const gzip = { "content-encoding": "gzip" };
  assert.equal((await hub.post(GITHUB, { ...signedByGitHub("text", "b"), ...gzip }, compressed)).status, 401);
  assert.equal((await hub.post(GITHUB, { ...signedByGitHub(compressed, "b"), ...gzip }, compressed)).status, 200);
  assert((await hub.stored()).includes("text"));
});

Deno.test("a signed webhook cannot recur, also without a delivery id", async () => {
  await using hub = await served();
  const { "x-github-delivery": _, ...signature } = signedByGitHub("1", "a");
  const { status, text } = await hub.post(`${GITHUB}&ollie-cron=0 0 1 1 *`, signature);
  assert.deepEqual([status, text.split(":")[0]], [400, "cannot publish a webhook on a schedule"]);
});

Deno.test("a token with a secret cannot publish without a signature in another way", async () => {
  await using hub = await served();
  const login = bearer("github-t0ken");
  const cloudEvent = JSON.stringify({ specversion: "1.0", id: "1", source: "/", type: "hook.a" });
  const responses = [
    await hub.post("/pub/hook.a", login),
    await hub.post("/pub/hook.a?ollie-due=1h", basic(":github-t0ken")),
    await hub.post("/pub/hook.a", { cookie: `ollie-${new URL(hub.hub.url).port}=github-t0ken` }),
    await hub.post("/pub", { ...login, "ce-type": "hook.a" }),
    await hub.post("/pub", { ...login, "content-type": "application/cloudevents+json" }, cloudEvent),
    await hub.post("/login", login),
  ];
  assert.deepEqual(responses.map(({ status }) => status), responses.map(() => 401));
  await assert.rejects(RawWebSocket.connect(Number(new URL(hub.hub.url).port), { headers: login }), /401/);
  assert.deepEqual(await hub.stored(), []);

  const tokens = await Tokens.parse(TOKENS);
  await using bus = new RecordingBus();
  await using ntfy = await serveNtfy(bus, { port: 0, tokens });
  const response = await fetch(`${ntfy.url}/hook.a`, { method: "POST", headers: login, body: "1" });
  assert.match(await response.text(), /the token is only for signed webhooks/);
  assert.deepEqual(bus.options, []);
  // MQTT, and a `Hub` in another server, ask this.
  assert.equal((await tokens.authenticate("github-t0ken"))?.mayPublish("hook.a"), false);
});

Deno.test("a WebSocket is closed when its token gets a secret", async () => {
  await using hub = await served();
  using client = await RawWebSocket.connect(Number(new URL(hub.hub.url).port), { headers: bearer("other-t0ken") });
  await hub.hub.changeTokens(await Tokens.parse("other-t0ken other pub=hook.> secret=s"));
  assert.equal((await client.ending())?.code, 4401);
});

Deno.test("a request needs the signature of a secret that its token got while the body arrived", async () => {
  await using bus = new RecordingBus();
  await using handler = await createHubHandler(bus, { tokens: await Tokens.parse("t0ken a pub=n") });
  const body = new ReadableStream({
    async pull(controller) {
      await handler.changeTokens(await Tokens.parse("t0ken a pub=n secret=s"));
      controller.close();
    },
  }, { highWaterMark: 0 });
  const response = await handler(new Request("http://localhost/pub/n?token=t0ken", { method: "POST", body }));
  assert.match(await response.text(), /it has no signature; /);
  assert.deepEqual(bus.options, []);
});

Deno.test("the event of a delivery from GitHub has its headers, but no credential and none of a proxy", async () => {
  await using hub = await served();
  const described = {
    "content-type": "application/x-www-form-urlencoded",
    "user-agent": "GitHub-Hookshot/044aadd",
    "x-github-event": "push",
    "x-github-hook-id": "292430182",
    "x-github-hook-installation-target-type": "repository",
    "x-event-key": "repo:push",
    "x-author": "ann",
  };
  const dropped = `authorization proxy-authorization cookie x-api-key x-gitlab-token x-webhook-secret x-hub-signature
    cf-access-jwt-assertion x-forwarded-for x-real-ip forwarded via referer`.split(/\s+/).map((name) => [name, "x"]);
  await hub.post(GITHUB, { ...described, ...Object.fromEntries(dropped), ...signedByGitHub("1", "a") });
  assert.deepEqual(await hub.headersOfLast(), { ...described, "x-github-delivery": "a", "published-by": "github" });
});

Deno.test("an event keeps a signature that the hub has not verified", async () => {
  await using hub = await served();
  await hub.post(PLAIN, { "stripe-signature": "t=1492774577,v1=5257a8" });
  assert.equal((await hub.headersOfLast())["stripe-signature"], "t=1492774577,v1=5257a8");
});

Deno.test("a signed CloudEvent keeps an attribute that is called signature", async () => {
  await using hub = await served();
  await hub.post(GITHUB, { ...signedByGitHub("1", "a"), "ce-signature": "of-the-author" });
  assert.equal((await hub.headersOfLast())["ce-signature"], "of-the-author");
});

Deno.test("an event keeps the public parts of a signature, whose names look like those of credentials", async () => {
  await using hub = await served();
  const names = [
    "paypal-auth-algo",
    "github-public-key-identifier",
    "github-public-key-signature",
    "x-authy-signature",
  ];
  await hub.post(PLAIN, Object.fromEntries(names.map((name) => [name, "x"])));
  const headers = await hub.headersOfLast();
  assert.deepEqual(names.filter((name) => headers[name] !== "x"), []);
});

Deno.test("an event keeps the query of a webhook in its order and encoding", async () => {
  await using hub = await served();
  const rest = "id=2&id=1&text=a+b%20%C3%BC%ff&flag&author_id=7&ttl=1h&auth_signature=ab%3D&key_id=3";
  assert.equal((await hub.post(`/pub/hook.a?kind=payment&token=plain+t0ken&${rest}`, { query: "x" }, "")).status, 200);
  assert.equal((await hub.headersOfLast()).query, `kind=payment&${rest}`);
});

Deno.test("what a sender appends to the URL of a webhook is data, also under the name of an option", async () => {
  await using bus = new RecordingBus();
  await using hub = await createHubHandler(bus, { anonymous: true });
  const queries = ["ttl=1", "ttl_ms=1", "due=2099-01-01", "priority=high", "retain=true", "cron=@daily", "tz=a&tz=b"];
  const senders = [["token=any&", {}], ["", basic("any:any")], ["", { "x-shop-event": "paid" }]] as const;
  for (const [start, headers] of senders) {
    for (const query of queries) {
      const response = await hub(new Request(`http://localhost/pub/n?${start}${query}`, { method: "POST", headers }));
      assert.equal(response.status, 200, await response.text());
      const { headers: kept = {}, ttlMs, due, cron } = bus.options.pop() ?? {};
      assert.deepEqual([kept.query, kept.retain, ttlMs, due, cron], [query, ...Array(4).fill(undefined)]);
    }
  }
});

Deno.test("an option with the prefix applies to a webhook and to any other request", async () => {
  await using hub = await served();
  const options = "ollie-ttl=1h&ollie-retain=true";
  const batch = { "content-type": "application/x-ndjson" };
  const requests = [
    [`${PLAIN}&${options}&ttl=1&retain=false`, {}, `${options}&ttl=1&retain=false`],
    [`/pub/hook.a?${options}&n=1`, bearer("all-t0ken"), "n=1"],
    ["/pub?token=plain+t0ken&ttl=1h&ollie-retain=true", batch, undefined],
  ] as const;
  for (const [target, headers, query] of requests) {
    assert.equal((await hub.post(target, headers, '{"topic":"hook.a","payload":1}')).status, 200);
    const kept = await hub.headersOfLast();
    assert.deepEqual([kept[TTL_HEADER], kept.retain, kept.query], ["3600000", "true", query]);
  }
});

Deno.test("a wrong option with the prefix is refused", async () => {
  await using hub = await served();
  assert.match((await hub.post(`${PLAIN}&ollie-delay=1h`)).text, /^unknown parameter "ollie-delay"; use ollie-due=, /);
  assert.match((await hub.post(`${PLAIN}&Ollie_TTL=1h`)).text, /^unknown parameter "Ollie_TTL"; /);
  assert.match((await hub.post(`${PLAIN}&ollie-ttl=soon`)).text, /^ttl= takes a length of time /);
  assert.deepEqual(await hub.stored(), []);
});

Deno.test("an event has no credential of a query", async () => {
  await using hub = await served();
  const credentials = `%74oken=x api_key=x apiKey=x Password=x pass=x hub.verify_token=x client_secret=x plain+t0ken
    copy=plain%2Bt0ken back=%2Fpub%3Ftoken%3Dx passphrase=x apikey_v2=x api_key2=x a=1;password=x next=%2F%3Fapi_key%3Dx`
    .split(/\s+/);
  await hub.post(`${PLAIN}&${credentials.join("&")}&n=1`);
  assert.equal((await hub.headersOfLast()).query, "n=1");
  await hub.post("/pub/hook.a?copy=all-t0ken&secret=x&n=2", bearer("all-t0ken"));
  assert.equal((await hub.headersOfLast()).query, "n=2");
});

Deno.test("a webhook is refused if its query is too long to keep", async () => {
  await using hub = await served();
  const { status, text } = await hub.post(`${PLAIN}&text=${"a".repeat(7200)}`);
  assert.match(`${status} ${text}`, /^400 cannot accept the webhook: its query and headers have more than 7168 /);
  assert.deepEqual(await hub.stored(), []);
});

Deno.test("a hub without tokens keeps the query, with or without a token in it", async () => {
  await using bus = new RecordingBus();
  await using hub = await createHubHandler(bus, { anonymous: true });
  for (const query of ["token=any&land=Germany", "land=Germany&ttl=1h", "ttl=1h"]) {
    await hub(new Request(`http://localhost/pub/n?${query}`, { method: "POST" }));
  }
  assert.deepEqual(bus.options.map((options) => options?.headers?.query), ["land=Germany", "land=Germany", undefined]);
});

Deno.test("a query keeps the identifiers whose names resemble a credential", async () => {
  await using bus = new RecordingBus();
  await using hub = await createHubHandler(bus, { anonymous: true });
  const kept = "session_id=cs_1&authorizationId=3&issueKey=A-1&tokens_used=5&authorized=1&text=what%3Ftoken";
  await hub(new Request(`http://localhost/pub/n?session=s&${kept}&authorization=a`, { method: "POST" }));
  assert.equal(bus.options[0]?.headers?.query, kept);
});

Deno.test("two deliveries that differ only in a dropped parameter are two events", async () => {
  await using hub = await served();
  for (const value of ["a", "b", "b"]) await hub.post(`${PLAIN}&cart_key=${value}`, { "x-github-delivery": "1" });
  assert.equal((await hub.stored()).length, 2);
});

Deno.test("an Idempotency-Key goes before an X-Request-UUID", async () => {
  await using hub = await served();
  for (const id of ["1", "2"]) await hub.post(PLAIN, { "x-request-uuid": id, "idempotency-key": "k" });
  assert.equal((await hub.stored()).length, 1);
});

Deno.test("a GET with data in its URL is not taken for a check", async () => {
  await using bus = new RecordingBus();
  await using hub = await createHubHandler(bus, { anonymous: true });
  const get = async (query: string) => (await hub(new Request(`http://localhost/pub/n?token=any&${query}`))).status;
  const queries = ["ollie-due=10m", "hub.challenge=1", "order=5", "due=10m"];
  assert.deepEqual(await Promise.all(queries.map(get)), [200, 200, 405, 405]);
});

Deno.test("a webhook cannot set the headers of Ollie", async () => {
  await using hub = await served();
  const names = ["published-by", "reply-to", "reply-error", "job-priority", "ollie-via", "nats-rollup"];
  const forged = names.flatMap((name) => [[name, "forged"], [`ollie-header-${name}`, "forged"]]);
  await hub.post(PLAIN, Object.fromEntries(forged));
  const headers = await hub.headersOfLast();
  assert.equal(headers["published-by"], "plain");
  assert.doesNotMatch(JSON.stringify(headers), /forged/);
});

Deno.test("a webhook is published without the headers that an event cannot have", async () => {
  await using hub = await served();
  const headers = { "x-a": "a".repeat(5000), "x-b": "b".repeat(4000), "x-c": "c\td", "x-d": "d" };
  assert.equal((await hub.post(PLAIN, headers)).status, 200);
  assert.deepEqual(Object.keys(await hub.headersOfLast()).filter((name) => name.startsWith("x-")), ["x-b", "x-d"]);
});

Deno.test("a hub without tokens keeps the headers of a webhook, and none of a plain request", async () => {
  await using bus = new RecordingBus();
  await using hub = await createHubHandler(bus, { anonymous: true });
  const curl = { "user-agent": "curl/8.5.0", "accept": "*/*" };
  for (const headers of [curl, { ...curl, "x-github-event": "push" }]) {
    await hub(new Request("http://localhost/pub/n", { method: "POST", headers }));
  }
  assert.deepEqual(bus.options.map((options) => options?.headers), [
    undefined,
    { "user-agent": "curl/8.5.0", "x-github-event": "push" },
  ]);
});

/** Headers that browsers and proxies add to any request. */
const ADDED = {
  "priority": "u=1, i",
  "dnt": "1",
  "early-data": "1",
  "upgrade-insecure-requests": "1",
  "sec-fetch-mode": "cors",
  "x-forwarded-for": "192.0.2.7",
  "gap-signature": "sha1 abc",
  "x-vercel-proxy-signature": "Bearer abc",
};

Deno.test("the headers of browsers and proxies do not turn a request into a webhook", async () => {
  await using hub = await served();
  await hub.post("/pub/a", { ...ADDED, ...bearer("all-t0ken"), "ollie-header-reply-to": "b" }, "red");
  assert.deepEqual(await hub.headersOfLast(), { "reply-to": "b", "published-by": "alice" });
});

Deno.test("the event of a webhook has the priority of its sender, and no header of a browser or a proxy", async () => {
  await using hub = await served();
  await hub.post(PLAIN, ADDED);
  assert.deepEqual(Object.keys(await hub.headersOfLast()).filter((name) => name in ADDED), []);
  await hub.post(PLAIN, { priority: "high, u=3" });
  assert.equal((await hub.headersOfLast()).priority, "high");
});

Deno.test("a delivery is published once in four days", async () => {
  await using hub = await served();
  const deliver = async () => JSON.parse((await hub.post(GITHUB, signedByGitHub("1", "a"))).text).id;
  const responses = await Promise.all([deliver(), deliver(), deliver()]);
  hub.clock.aheadMs = 95 * 3_600_000;
  assert.equal(new Set([...responses, await deliver()]).size, 1);
  hub.clock.aheadMs = 97 * 3_600_000;
  assert.notEqual(await deliver(), responses[0]);
  assert.equal([...Deno.readDirSync(`${hub.path}/events`)].length, 2);
});

Deno.test("a delayed webhook is stored once, also when its retry comes after it was due", async () => {
  await using hub = await served();
  for (let n = 0; n < 2; n++) {
    await hub.post("/pub/hook.a?ollie-due=2020-01-01T00:00Z", { ...bearer("all-t0ken"), "webhook-id": "a" });
  }
  assert.deepEqual(await hub.stored(), ["1"]);
});

Deno.test("a delivery id suppresses no event of another sender or topic", async () => {
  await using hub = await served();
  await hub.post("/pub/hook.a?token=other-t0ken", { "webhook-id": "a" });
  await hub.post("/pub/hook.b?token=plain+t0ken", { "webhook-id": "a" });
  await hub.post(PLAIN, { "webhook-id": "a" });
  await hub.post(PLAIN, { "webhook-id": "a" });
  assert.deepEqual(await hub.stored(), ["1", "1", "1"]);
});

const SENDERS: Record<string, readonly [target: string, sign: (body: string, id: string) => Fields]> = {
  "GitHub": [GITHUB, signedByGitHub],
  "Jira": [GITHUB, signedByAtlassian],
  "Bitbucket": [GITHUB, (body, id) => signedByAtlassian(body, id, "x-request-uuid")],
  "Standard Webhooks": [SHOP, signedByShop],
  "a sender without a secret": [PLAIN, (_, id) => ({ "svix-id": id })],
};

for (const [sender, [target, sign]] of Object.entries(SENDERS)) {
  Deno.test(`each body with the same delivery id is published once, for ${sender}`, async () => {
    await using hub = await served();
    for (const body of ["one", "two", "one", "two"]) await hub.post(target, sign(body, "a"), body);
    assert.deepEqual(await hub.stored(), ["one", "two"]);
  });
}

Deno.test("each body with the same delivery id is delayed once", async () => {
  await using hub = await served();
  const ids: string[] = [];
  for (const body of ["one", "two", "one"]) {
    const { text } = await hub.post("/pub/hook.a?ollie-due=1h", { ...bearer("all-t0ken"), "webhook-id": "a" }, body);
    ids.push(JSON.parse(text).id);
  }
  assert.deepEqual(ids.map((id) => ids.indexOf(id)), [0, 1, 0]);
});

Deno.test("another query makes a second event, unless the delivery id is signed", async () => {
  await using hub = await served();
  for (const query of ["n=1", "n=2", "n=1"]) {
    await hub.post(`${GITHUB}&${query}`, signedByGitHub("github", "a"), "github");
    await hub.post(`${SHOP}&${query}`, signedByShop("shop", "a"), "shop");
  }
  assert.deepEqual(await hub.stored(), ["github", "github", "shop"]);
});

Deno.test("an added header does not replace a signed delivery id", async () => {
  await using hub = await served();
  const signed = signedByShop("1", "a");
  const renamed = Object.fromEntries(Object.entries(signed).map(([name, v]) => [name.replace("webhook", "svix"), v]));
  const added = { "webhook-id": "b", "x-github-delivery": "c", "idempotency-key": "d" };
  for (const headers of [signed, { ...added, ...signed }, { ...added, ...renamed }]) {
    assert.equal((await hub.post(SHOP, headers)).status, 200);
  }
  assert.deepEqual(await hub.stored(), ["1"]);
});

Deno.test("a delivery that cannot be published once is refused with the remedy", async () => {
  await using hub = await served();
  assert.match((await hub.post(PLAIN, { "webhook-id": "a".repeat(257) })).text, /; send a shorter one\n$/);
});

Deno.test("a hub behind a tunnel names the options that let the tunnel's requests in", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await assert.rejects(
    RawWebSocket.connect(Number(new URL(hub.url).port), { headers: { Host: "a.tunnel.example" } }),
    /403 .*--allow-origin https:\/\/a\.tunnel\.example, and with --tokens FILE/,
  );
});

Deno.test("a line with a wrong secret is refused without quoting the secret", async () => {
  for (
    const [words, message] of [
      ["all secret=s3cret", /^line 1: a token with a secret may only publish; /],
      ["pub=a sub=a secret=s3cret", /^line 1: a token with a secret may only publish; /],
      ["pub=a secret=", /^line 1: the secret is empty; /],
      ["pub=a secret=s3cret%", /^line 1: the secret is not in percent-encoding; /],
      ["pub=a secret=whsec_", /^line 1: the secret has no key in base64 after whsec_; /],
      ["pub=a secret=v1,whsec_s3cret|v1,whsec_AAAA", /^line 1: the secret has no key in base64 after whsec_; /],
      ["pub=a secret=whpk_s3cret", /^line 1: the secret is a key for asymmetric signatures, /],
      ["pub=a secret=v1a,whsk_s3cret", /^line 1: the secret is a key for asymmetric signatures, /],
      ["pub=a secret=whsec_s3cret!", /^line 1: the secret has no key in base64 after whsec_; /],
    ] as const
  ) {
    await assert.rejects(
      Tokens.parse(`t a ${words}`),
      (error: Error) => message.test(error.message) && !error.message.includes("s3cret"),
    );
  }
});
