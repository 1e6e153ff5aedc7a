/** The rules for a token that all servers over HTTP share. The table of permissions has those of open responses. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { markPublic } from "../../../lib/platform/errors/bus_error.ts";
import { GapError, UnreadableEventError } from "../../../lib/core/event/errors.ts";
import { ActiveResponses } from "../../../lib/servers/http/active_responses.ts";
import { Access, ClientLimiter, serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { within } from "../../support/deadline.ts";
import { replaceMethod } from "../../support/replace.ts";
import { ask, bearer } from "../auth/access_requests.ts";
import { createVisitor } from "../auth/visitors.ts";
import { LocalHub } from "../hub/local_hub.ts";
import "../hub/routes/permissions_test.ts";

const tokens = await Tokens.parse(`
  ann ann pub=chat sub=chat
  eve eve pub=chat sub=chat
  root root all
  hook shop pub=chat secret=s3cret
`);

const LAST = { id: "hidden-id", time: "2030-01-01T00:00:00Z" };
const createGap = (topics?: string[]) => new GapError("bus", { after: undefined, until: LAST, topics });
const createUnreadable = (topic?: string) =>
  new UnreadableEventError(markPublic("cannot read hidden-id"), {
    event: topic === undefined ? undefined : { ...LAST, topic },
  });

for (
  const [loss, error, report] of [
    ["a gap of another user's events", createGap(["direct:ann"]), "nothing"],
    ["a gap with one readable event", createGap(["direct:ann", "chat"]), "no id"],
    ["a gap of unknown events", createGap(), "no id"],
    ["another user's unreadable event", createUnreadable("direct:ann"), "nothing"],
    ["an unreadable event of unknown topic", createUnreadable(), "no id"],
    ["an unreadable event that is not private", createUnreadable("chat"), "the id"],
  ] as const
) {
  Deno.test(`the stream of a full token reports ${report} for ${loss}`, async () => {
    await using bus = new MemoryBus();
    await using hub = await serveHub(bus, { port: 0, tokens });
    const subscription = bus.subscribe(">");
    const results = [() => Promise.reject(error), () => subscription.return()];
    subscription.next = () => results.shift()?.() ?? assert.fail("the subscription has ended");
    using _ = replaceMethod(bus, "subscribe", () => subscription);
    const [, text] = await ask(`${hub.url}/sub/>`, { headers: bearer("root") });
    assert.equal(text.includes(LAST.id) ? "the id" : /__gap|__error/.test(text) ? "no id" : "nothing", report);
  });
}

Deno.test("a server refuses a stream beyond the connections of its user", async () => {
  await using hub = await LocalHub.start("mem:", { tokens, limiter: new ClientLimiter({ connections: 1 }), log() {} });
  const streams = [];
  for (const token of ["eve", "eve", "ann"]) {
    streams.push(await fetch(`${hub.url}/sub/chat`, { headers: bearer(token) }));
  }
  await Promise.all(streams.map(({ body }) => body?.cancel()));
  assert.deepEqual(streams.map(({ status }) => status), [200, 429, 200]);
});

Deno.test("a server refuses an upload beyond the connections of its user", async () => {
  await using hub = await LocalHub.start("mem:", { tokens, limiter: new ClientLimiter({ connections: 1 }), log() {} });
  const finish = Promise.withResolvers<void>();
  async function* generateBody() {
    yield new Uint8Array(1);
    await finish.promise;
  }
  // Four uploads are active, and one waits as a connection.
  const uploads = Array.from({ length: 6 }, () => {
    const init = { method: "POST", headers: bearer("eve"), body: ReadableStream.from(generateBody()) };
    return ask(`${hub.url}/pub/chat`, init).then(([status]) => status, () => "closed");
  });
  await within(Promise.race(uploads), "a refusal");
  finish.resolve();
  assert.equal((await Promise.all(uploads)).filter((status) => status === 200).length, 5);
});

Deno.test("the open responses of a user share a limit of filters", async () => {
  await using bus = new MemoryBus();
  const responses = new ActiveResponses(() => {});
  const limiter = new ClientLimiter();
  const open = (name: string) => {
    const visitor = createVisitor(bus, new Access({ name }), { limiter });
    const filters = Array<string>(visitor.user?.maxFilters ?? 0).fill("chat");
    responses.add({ visitor, kind: "stream", filters }, () => ({ end() {} }));
  };
  open("eve");
  assert.throws(() => open("eve"), /the connections of a user may have/);
  open("ann");
});

Deno.test("a server refuses an event without its signature, and one from a page of another site", async () => {
  await using hub = await LocalHub.start("mem:", { tokens });
  const post = async (headers: Record<string, string>) =>
    (await ask(`${hub.url}/pub/chat`, { method: "POST", headers, body: "1" }))[0];
  assert.equal(await post(bearer("hook")), 401);
  assert.equal(await post({ ...bearer("eve"), origin: "https://evil.example" }), 403);
});
