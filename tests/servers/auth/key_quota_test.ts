/** A restricted user has a limited number of lasting keys, which the store counts. */
import assert from "node:assert/strict";
import { HubBus, openRawBus } from "../../../lib/backends/mod.ts";
import { ClientLimiter, serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { checkKeyQuota, DAY_MS, publishAs, withKey } from "./key_quota.ts";

for (const scheme of ["dir:", "sqlite:"]) {
  Deno.test(`${scheme} limits the lasting keys of each restricted user, also after a restart`, async () => {
    using directory = temporaryDirectory();
    await checkKeyQuota(() => openRawBus(`${scheme}${directory.path}/bus`));
  });

  Deno.test(`${scheme} counts a key until it has expired`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openRawBus(`${scheme}${directory.path}/bus`);
    let now = Date.now();
    using _clock = replaceMethod(Date, "now", () => now);
    await publishAs(bus, "ann", [withKey("a", 16 * DAY_MS), withKey("b")]);
    now += 16 * DAY_MS;
    assert.deepEqual(await publishAs(bus, "ann", [withKey("c")]), ["overloaded"]);
    now += DAY_MS;
    assert.deepEqual(await publishAs(bus, "ann", [withKey("c"), withKey("d")]), ["new", "overloaded"]);
  });
}

Deno.test("a server in front of a hub limits the lasting keys of its own users", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`);
  await using hub = await serveHub(bus, { port: 0 });
  await checkKeyQuota(() => Promise.resolve(new HubBus(hub.url.replace("http", "ws"))));
});

Deno.test("a hub refuses a webhook beyond the quota of keys with 429, and names the limit", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`);
  const [tokens, limiter] = [await Tokens.parse("s3cret ann pub=file"), new ClientLimiter({ keys: 1 })];
  await using hub = await serveHub(bus, { port: 0, tokens, limiter });
  const deliver = async (id: string) => {
    const headers = { "x-github-delivery": id };
    const response = await fetch(`${hub.url}/pub/file?token=s3cret`, { method: "POST", headers, body: "x" });
    return `${response.status} ${await response.text()}`;
  };
  assert.match(await deliver("1"), /^20/);
  assert.match(await deliver("2"), /^429 .*is limited to 1 lasting keys; .* --limit keys=N/s);
  assert.equal(limiter.hits.get("keys"), 1);
});
