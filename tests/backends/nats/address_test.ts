import assert from "node:assert/strict";
import { parseNatsAddress } from "../../../lib/backends/nats/address.ts";
import "../../../lib/backends/nats/mod.ts";
import { redactSecrets } from "../../../lib/core/bus/address.ts";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { BusError } from "../../../mod.ts";

Deno.test("an address is parsed into servers, prefix and login", () => {
  for (
    const [address, servers, prefix, login] of [
      ["nats://localhost/a", ["localhost:4222"], "a", undefined],
      ["NATS://127.0.0.1:5000/a.b", ["127.0.0.1:5000"], "a.b", undefined],
      ["nats://a:1,b,[::1]:3/x", ["a:1", "b:4222", "[::1]:3"], "x", undefined],
      ["nats://me:s%40cret@h/x", ["h:4222"], "x", { user: "me", pass: "s@cret" }],
      ["nats://me:a@b/c:d@h/x", ["h:4222"], "x", { user: "me", pass: "a@b/c:d" }],
      ["nats://a:4222,nats://b:4222/app", ["a:4222", "b:4222"], "app", undefined],
      ["nats://me:p@a/x,nats://me:p@b,c/x", ["a:4222", "b:4222", "c:4222"], "x", { user: "me", pass: "p" }],
      ["nats://me:@h/x", ["h:4222"], "x", { user: "me", pass: "" }],
      ["nats://100%@h/x", ["h:4222"], "x", { token: "100%" }],
    ] as const
  ) {
    const parsed = parseNatsAddress(address);
    assert.deepEqual([parsed.servers, parsed.prefix, parsed.login, parsed.tls], [servers, prefix, login, false]);
    assert(!parsed.redacted.includes("@"), parsed.redacted);
  }
  assert.equal(parseNatsAddress("tls://h/x").tls, true);
});

Deno.test("a wrong address is refused, without its password in the message", async () => {
  for (
    const [address, reason] of [
      ["nats:h/x", /does not begin with nats:/],
      ["nats://h", /has no prefix/],
      ["nats://h/", /has no prefix/],
      ["nats:///x", /not a list of hosts/],
      ["nats://h:0/x", /not a list of hosts/],
      ["nats://h:70000/x", /not a list of hosts/],
      ["nats://a,,b/x", /not a list of hosts/],
      ["nats://a,tls://b/x", /URLs differ/],
      ["nats://a/x,nats://b/y", /URLs differ/],
      ["nats://a,nats://you:p@b/x", /URLs differ/],
      ["nats://a b/x", /not a list of hosts/],
      ["nats://h/a/b", /"a\/b" is not a prefix/],
      ["nats://h/a..b", /is not a prefix/],
      ["nats://h/a.*", /is not a prefix/],
      ["nats://h/a b", /is not a prefix/],
      ["nats://h/$JS.x", /is not a prefix/],
      ["nats://h/_INBOX", /is not a prefix/],
      [`nats://h/${"x".repeat(201)}`, /at most 200 bytes/],
      ["nats://h/x?stream=a", /it takes no query/],
    ] as const
  ) {
    await assert.rejects(
      openRawBus(address),
      (error) => error instanceof BusError && reason.test(error.message),
      address,
    );
    const withPassword = address.replace("//", "//me:hunter2@");
    await assert.rejects(openRawBus(withPassword), (error: Error) => !/hunter2/.test(error.message));
  }
  for (const address of ["nat://me:hunter2@h/x", "nats:me:hunter2@h/x", "nats//me:hunter2@h/x"]) {
    await openRawBus(address).catch((error) => assert(!/hunter2/.test(error.message), error.message));
  }
});

Deno.test("a login is removed from any text that contains an address", () => {
  for (
    const [text, shown] of [
      ["nats://me:hunter2@h/x", "nats://h/x"],
      ['"ws://:t0ken@h:80/" is no bus, nor is "tls://a@b"', '"ws://h:80/" is no bus, nor is "tls://b"'],
      ["no such user me@example.com at nats://h/x", "no such user me@example.com at nats://h/x"],
      ['(nats://me:a/b@c"d@h/x)', "(nats://h/x)"],
      // A server may log what a client has sent.
      ["a".repeat(65_000), "a".repeat(65_000)],
    ]
  ) assert.equal(redactSecrets(text), shown);
});
