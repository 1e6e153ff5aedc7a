/** The claims and signatures of JSON Web Tokens, and the keys that verify them. */
import assert from "node:assert/strict";
import { base64url, exportJWK, generateKeyPair, type JWTPayload, SignJWT } from "jose";
import { parseKeySet, parseSecret } from "../../../lib/servers/auth/jwt_keys.ts";
import { type JwtOptions, JwtTokens } from "../../../lib/servers/auth/jwt_tokens.ts";
import { RemoteKeys } from "../../../lib/servers/auth/remote_keys.ts";
import { secondsLater } from "../../support/clock.ts";
import { until } from "../../support/deadline.ts";
import { skipTime, steppedClock } from "../../support/turns.ts";
import { AUDIENCE, formatKeySet, ISSUER, Provider, serveKeys } from "./identity_provider.ts";

/** Advances the monotonic clocks, and the date until the end of the block. */
function skipHours(hours: number): Disposable {
  skipTime(hours * 3_600_000);
  return secondsLater(hours * 3600);
}

Deno.test("a token with a wrong claim or signature is refused, and the caller gets the reason", async () => {
  const provider = await Provider.make("1");
  const now = Math.floor(Date.now() / 1000);
  const reasons: string[] = [];
  const keys = await parseKeySet(formatKeySet(provider));
  const reservedNames = new Set(["root"]);
  const tokens = new JwtTokens({ audience: AUDIENCE, issuer: ISSUER, claim: "ollie", keys, reservedNames });
  const authenticate = (token: string) => tokens.authenticate(token, (reason) => reasons.push(reason));
  for (
    const [claims, reason] of [
      [{ aud: "https://other.example" }, /aud/],
      [{ aud: `${AUDIENCE}.evil.example` }, /aud/],
      [{ aud: undefined }, /aud/],
      [{ iss: "https://other.example" }, /iss/],
      [{ exp: now - 1 }, /exp/],
      [{ exp: undefined }, /missing required "exp"/],
      [{ exp: Date.now() }, /"exp" is in milliseconds/],
      [Object({ exp: "never" }), /exp/],
      [{ nbf: now + 600 }, /"nbf" is \d+ s in the future; compare the clocks/],
      [{ iss: undefined }, /"iss" is missing/],
      [{ aud: undefined, client_id: AUDIENCE }, /"aud" is missing/],
      [{ aud: "other", token_use: "access", client_id: AUDIENCE }, /"aud" is "other"/],
      [{ sub: "x".repeat(1001) }, /sub/],
      [{ ollie: ["offline_access"] }, /"offline_access" is not a permission/],
      [{ ollie: "sub=chat:hr fans" }, /"fans" is not a permission/],
      [{ sub: undefined }, /sub/],
      [{ sub: "" }, /sub/],
      [{ sub: "ann lee" }, /sub/],
      [{ sub: "root" }, /names a user of the --tokens file/],
      // The standard requires a text here, but a provider may send something else.
      [Object({ sub: 7 }), /"sub" must be a string/],
      [{ ollie: undefined }, /the claim "ollie" is missing or empty/],
      [{ ollie: [] }, /the claim "ollie" is missing or empty/],
      [{ ollie: { toString: 1 } }, /neither a string nor an array of strings/],
      [{ ollie: ["sub=a", { toString: 1 }] }, /neither a string nor an array of strings/],
      [{ ollie: "everything" }, /"everything" is not a permission/],
      [{ ollie: ["sub=a..b"] }, /the filter "a\.\.b"/],
    ] as const
  ) {
    assert.equal(await authenticate(await provider.token(claims)), undefined, JSON.stringify(claims));
    assert.match(reasons.pop() ?? "", reason);
  }
  const stranger = await Provider.make("1");
  assert.equal(await authenticate(await stranger.token()), undefined);
  assert.match(reasons.pop() ?? "", /signature/);
  const [head, body] = (await provider.token()).split(".");
  const none = btoa('{"alg":"none"}').replaceAll("=", "");
  for (const forged of [`${none}.${body}.`, `${none}.${body}.AA`, `${head}.${body}.AA`, "guess"]) {
    assert.equal(await tokens.authenticate(forged), undefined, forged);
  }
  // Another verifier may know this token, and have a better reason.
  assert.deepEqual([await authenticate("guess"), reasons], [undefined, []]);
  assert.equal(await authenticate(`${head}..AA.AA.AA`), undefined);
  assert.match(reasons.pop() ?? "", /encrypted/);
  const mail = await tokens.authenticate(await provider.token({ sub: "ann@example.com", ollie: ["pub=>"] }));
  assert.equal(mail?.name, "ann@example.com");
  assert(mail.mayPublish("color") && !mail.maySubscribe("color") && !mail.mayWork("resize") && !mail.mayLink);
});

for (
  const [shape, claim, claims] of [
    ["a clock that is ahead", "ollie", { nbf: Date.now() / 1000 + 59, iat: Date.now() / 1000 + 59 }],
    ["a namespaced claim", "https://a.example/r", { aud: ["x", AUDIENCE], "https://a.example/r": ["sub=light.>"] }],
    ["a nested claim", "app_metadata.ollie", { app_metadata: { ollie: "sub=light.>" } }],
    ["the roles of other services", "roles", { roles: ["offline_access", "sub=light.>"] }],
    ["Cognito's client_id", "ollie", { aud: undefined, token_use: "access", client_id: AUDIENCE }],
  ] satisfies [string, string, JWTPayload][]
) {
  Deno.test(`a token with ${shape} is accepted`, async () => {
    const provider = await Provider.make("1");
    const tokens = new JwtTokens({ audience: AUDIENCE, claim, keys: await parseKeySet(formatKeySet(provider)) });
    const token = await provider.token({ ollie: claim === "ollie" ? "sub=light.>" : undefined, ...claims });
    assert((await tokens.authenticate(token, assert.fail))?.maySubscribe("light.>"));
  });
}

Deno.test("a token without a kid is checked with each key", async () => {
  const providers = [await Provider.make(), await Provider.make()];
  const tokens = new JwtTokens({
    audience: AUDIENCE,
    claim: "ollie",
    keys: await parseKeySet(formatKeySet(...providers)),
  });
  for (const provider of providers) assert(await tokens.authenticate(await provider.token()));
  assert.equal(await tokens.authenticate(await (await Provider.make()).token()), undefined);
});

Deno.test("a token that was accepted expires with its claim exp", async () => {
  const provider = await Provider.make("1");
  const tokens = new JwtTokens({ audience: AUDIENCE, claim: "ollie", keys: await parseKeySet(formatKeySet(provider)) });
  using cleanup = new DisposableStack();
  cleanup.adopt(Date.now, (now) => void (Date.now = now));
  const exp = Math.floor(Date.now() / 1000) + 10;
  const token = await provider.token({ exp });
  Date.now = () => exp * 1000 - 1;
  assert.equal((await tokens.authenticate(token))?.expires, exp * 1000);
  Date.now = () => exp * 1000;
  assert.equal(await tokens.authenticate(token), undefined);
});

Deno.test("the first tokens of a new key at a URL are accepted, with one request", async () => {
  await using site = await serveKeys();
  using _clock = steppedClock(0);
  assert(await site.tokens.authenticate(await site.provider.token()));
  // Fetches have a pause of a second between them. The tokens wait for its end.
  skipTime(999);
  const next = await Provider.make("2");
  site.answer = formatKeySet(site.provider, next);
  const tokens = [await next.token(), await next.token(), await (await Provider.make("3")).token()];
  const results = await Promise.all(tokens.map((token) => site.tokens.authenticate(token)));
  assert.deepEqual([results.map((access) => access?.name), site.requests], [["ann", "ann", undefined], 2]);
});

Deno.test("a token that was accepted is refused once the provider has withdrawn its key", async () => {
  await using site = await serveKeys();
  const token = await site.provider.token({ exp: Date.now() / 1000 + 1e6 });
  assert(await site.tokens.authenticate(token));
  site.answer = formatKeySet();
  using _ = skipHours(0.2);
  assert.equal(await site.tokens.authenticate(token), undefined);
});

Deno.test("known keys stay in use for a day while their URL is down", async () => {
  await using site = await serveKeys();
  using dates = new DisposableStack();
  for (const hours of [0, 1, 22]) {
    dates.use(skipHours(hours));
    assert(await site.tokens.authenticate(await site.provider.token()));
    site.answer = "back soon";
  }
  const unavailable = { code: "unavailable", message: /the hub cannot read the keys; retry later$/ };
  await assert.rejects(site.tokens.authenticate(await (await Provider.make("2")).token()), unavailable);
  dates.use(skipHours(2));
  await assert.rejects(site.tokens.authenticate(await site.provider.token()), unavailable);
});

Deno.test("keys that were read again after an outage are as fresh as the first ones", async () => {
  await using site = await serveKeys();
  const keys = site.answer;
  using dates = new DisposableStack();
  const checkAfter = async (hours: number, answer: string) => {
    dates.use(skipHours(hours));
    site.answer = answer;
    return (await site.tokens.authenticate(await site.provider.token()))?.name;
  };
  const names = [await checkAfter(0, keys), await checkAfter(20, keys), await checkAfter(10, "back soon")];
  assert.deepEqual(names, ["ann", "ann", "ann"]);
  // The day is over, so this token waits for the keys.
  assert.equal(await checkAfter(15, keys), "ann");
  assert.equal(await checkAfter(1, formatKeySet()), undefined);
});

Deno.test("keys that are marked stale stay in use during an outage, and a withdrawn one ends with it", async () => {
  await using site = await serveKeys();
  const isAccepted = async () => await site.tokens.authenticate(await site.provider.token()) !== undefined;
  assert(await isAccepted());
  site.answer = "back soon";
  site.keys.markStale();
  using _outage = skipHours(0.001);
  assert.deepEqual([await isAccepted(), site.requests], [true, 2]);
  site.answer = formatKeySet();
  using _later = skipHours(0.001);
  await until("the refusal", async () => !await isAccepted());
});

Deno.test("if a provider has no keys, a hub asks it again only after a pause, even if invented tokens keep coming", async () => {
  let requests = 0;
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, () => {
    requests++;
    return new Response("back soon", { status: 503 });
  });
  const keys = new RemoteKeys(`http://127.0.0.1:${server.addr.port}/keys`);
  const tokens = new JwtTokens({ audience: AUDIENCE, claim: "ollie", keys });
  const invented = await (await Provider.make("1")).token();
  using _clock = steppedClock(0);
  for (const pauseMs of [0, 1000]) {
    skipTime(pauseMs);
    for (let i = 0; i < 10; i++) await assert.rejects(tokens.authenticate(invented), { name: "BusError" });
  }
  assert.equal(requests, 2);
});

Deno.test("an endless answer in place of keys is not read to its end", async () => {
  let sent = 0;
  const body = () =>
    new ReadableStream({
      pull(controller) {
        sent += 65_536;
        controller.enqueue(new Uint8Array(65_536).fill(32));
      },
    });
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, () => new Response(body()));
  const keys = new RemoteKeys(`http://127.0.0.1:${server.addr.port}/keys`);
  const tokens = new JwtTokens({ audience: AUDIENCE, claim: "ollie", keys });
  await assert.rejects(tokens.authenticate(await (await Provider.make("1")).token()), { name: "BusError" });
  // Buffers on the way take some bytes.
  assert(sent < 64 * 1024 * 1024, `${sent} bytes were sent`);
});

/** Signs a token with a secret. Returns its name if the hub accepts it, and otherwise the reason. */
async function trySecret(keys: Pick<JwtOptions, "keys" | "secret">, secret: string, alg = "HS256"): Promise<string> {
  const token = await new SignJWT({ sub: "ann", aud: AUDIENCE, ollie: "sub=a" }).setExpirationTime("1h")
    .setProtectedHeader({ alg }).sign(new TextEncoder().encode(secret));
  let refusal = "";
  const tokens = new JwtTokens({ ...keys, audience: AUDIENCE, claim: "ollie" });
  return (await tokens.authenticate(token, (reason) => refusal = reason))?.name ?? refusal;
}

const toSecretKey = (secret: string) => ({ kty: "oct", k: base64url.encode(secret) });

Deno.test("a secret verifies the algorithms that it is long enough for", async () => {
  const [short, long] = ["s".repeat(32), "l".repeat(64)];
  for (const alg of ["HS256", "HS384", "HS512"]) {
    assert.equal(await trySecret({ secret: parseSecret(`${long}\r\n`) }, long, alg), "ann");
  }
  assert.match(await trySecret({ secret: parseSecret(short) }, short, "HS384"), /no secret for HS384; pass 48 bytes/);
  assert.match(await trySecret({ secret: parseSecret(short) }, long), /signature/);
  const keys = await parseKeySet(JSON.stringify({ keys: [short, long].map(toSecretKey) }));
  for (const secret of [short, long]) assert.equal(await trySecret({ keys }, secret), "ann");
  const declared = await parseKeySet(JSON.stringify({ keys: [{ ...toSecretKey(long), alg: "HS512" }] }));
  assert.match(await trySecret({ keys: declared }, long), /no secret for HS256/);
});

Deno.test("a secret with a space at its end is refused", () => {
  assert.throws(() => parseSecret(`${"0123456789abcdef".repeat(2)} \r\n`), /ends with a space/);
});

Deno.test("a secret in quotes is refused", () => {
  const secret = "0123456789abcdef".repeat(2);
  for (const text of [`'${secret}'\n`, `"${secret}" \r\n`]) assert.throws(() => parseSecret(text), /it is in quotes/);
  assert.equal(parseSecret(`'${secret}`).bytes.length, 33);
});

Deno.test("neither a public key nor a key at a URL serves as a secret", async () => {
  const provider = await Provider.make("1");
  const known = JSON.stringify(provider.key);
  assert.match(await trySecret({ keys: await parseKeySet(formatKeySet(provider)) }, known), /no secret/);
  const respond = () => Response.json({ keys: [toSecretKey(known)] });
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, respond);
  assert.match(await trySecret({ keys: new RemoteKeys(`http://127.0.0.1:${server.addr.port}/`) }, known), /no secret/);
  for (const key of [known, `-----BEGIN PUBLIC KEY-----${"A".repeat(64)}`]) {
    assert.throws(() => parseSecret(key), /PEM or JSON/);
  }
});

Deno.test("a key that cannot verify tokens is refused when it is read", async () => {
  const { key } = await Provider.make("1");
  const createRsaKey = (bytes: number) => ({
    kty: "RSA",
    e: "AQAB",
    n: base64url.encode(new Uint8Array(bytes).fill(255)),
  });
  for (
    const [bad, reason] of [
      [toSecretKey("short"), /5 bytes, and HS256 needs 32/],
      [{ ...toSecretKey("s".repeat(32)), alg: "RS256" }, /RS256 is not an algorithm for a shared secret/],
      [{ ...key, alg: "HS256" }, /not supported/],
      [{ ...key, crv: "secp256k1", alg: "ES256K" }, /not supported/],
      [{ ...key, x: undefined }, /damaged/],
      [{ ...key, d: "AA" }, /private/],
      [createRsaKey(128), /1024 bits/],
    ] as const
  ) await assert.rejects(parseKeySet(JSON.stringify({ keys: [key, bad] })), reason);
  const edwards = await exportJWK((await generateKeyPair("EdDSA")).publicKey);
  const keys = [createRsaKey(256), edwards, { ...createRsaKey(256), use: "enc", alg: "RSA-OAEP" }];
  assert.equal((await parseKeySet(JSON.stringify({ keys }))).publicKeys.length, 2);
});

Deno.test("a secret with an unexpanded variable is refused, but not a random one with a dollar sign", () => {
  const prefix = "the-signing-secret-of-production-";
  for (const variable of ["$SECRET", "${secret}", "$(cat secret)", "%SECRET%", "{{ secret }}"]) {
    assert.throws(() => parseSecret(`${prefix}${variable}\n`), /unexpanded variable/, variable);
  }
  assert.equal(parseSecret("k3$x9%a!(b$Qz=w%r8#^d2@m_5+f-7&u").bytes.length, 32);
});
