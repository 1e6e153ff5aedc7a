/** The rules for a token that the table of permissions has no column for: limits, links and counts of topics. */
import assert from "node:assert/strict";
import { MemoryBus, SqliteBus } from "../../../../lib/backends/mod.ts";
import { MANY_TOPICS } from "../../../../lib/servers/hub/api/hub.ts";
import { ClientLimiter, serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { until } from "../../../support/deadline.ts";
import { awaitReady, takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { ask, bearer } from "../../auth/access_requests.ts";
import { LocalHub } from "../local_hub.ts";
import { RawWebSocket } from "../raw_websocket.ts";

const ANN = "ann ann pub=chat sub=>\n";
const tokens = await Tokens.parse(`${ANN}eve eve pub=chat sub=chat\nroot root all\n`);

function connect({ url }: { readonly url: string }, token: string): Promise<RawWebSocket> {
  return RawWebSocket.connect(Number(new URL(url).port), { headers: bearer(token) });
}

Deno.test("a hub refuses a WebSocket beyond the connections of its user", async () => {
  await using hub = await LocalHub.start("mem:", { tokens, limiter: new ClientLimiter({ connections: 1 }), log() {} });
  using _first = await connect(hub, "eve");
  await assert.rejects(connect(hub, "eve"), /429/);
  using _other = await connect(hub, "ann");
});

Deno.test("each line of a batch counts as an event, unless the token is a full one", async () => {
  await using hub = await LocalHub.start("mem:", { tokens, limiter: new ClientLimiter({ events: 1 }), log() {} });
  const body = '{"topic":"chat","payload":1}\n'.repeat(300);
  const statuses = [];
  for (const token of ["eve", "eve", "root", "root"]) {
    const headers = { ...bearer(token), "content-type": "application/x-ndjson" };
    statuses.push((await ask(`${hub.url}/pub`, { method: "POST", headers, body }))[0]);
  }
  assert.deepEqual(statuses, [200, 429, 200, 200]);
});

for (
  const [client, options, token, answer] of [
    ["a full token", { tokens, anonymous: true }, "root", "__published"],
    ["a restricted token", { tokens }, "eve", "__error"],
    ["a client of a local hub without tokens", {}, "", "__published"],
    ["a client of a public hub without tokens", { anonymous: true }, "", "__error"],
  ] as const
) {
  Deno.test(`${client} gets ${answer} when it acts as a link`, async () => {
    await using hub = await LocalHub.start("mem:", options);
    using socket = await connect(hub, token);
    await socket.say({ type: "chat", payload: 1, via: ["0".repeat(32)], ref: 1 });
    assert.equal((await socket.hear()).type, answer);
  });
}

Deno.test("a hub closes a WebSocket whose token loses a subscription", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, tokens, log() {} });
  using socket = await connect(hub, "eve");
  await socket.subscribe("chat");
  await hub.changeTokens(await Tokens.parse("eve eve pub=chat"));
  await assert.rejects(socket.settled(), /the permissions have changed/);
});

Deno.test("a hub drops the throttled events of a client that has left when its token is revoked", async () => {
  await using bus = new MemoryBus();
  const limiter = new ClientLimiter({ bytes: 1, connections: 1 });
  await using hub = await serveHub(bus, { port: 0, tokens, limiter, log() {} });
  for (const token of ["eve", "ann"]) {
    using socket = await connect(hub, token);
    // At one byte a second, the first event takes longer than any test.
    await socket.say({ type: "chat", payload: "x".repeat(10_000) }, { type: "chat", payload: token });
    await socket.settled();
  }
  await until("no connection", () => hub.hub.stats.connections === 0);
  // Until then, its queue counts as a connection.
  await assert.rejects(connect(hub, "eve"), /429/);
  await using events = await awaitReady(bus.subscribe("chat"));
  await hub.changeTokens(await Tokens.parse(ANN));
  await hub.close();
  await bus.publish("chat", "end");
  assert.deepEqual(await takeTexts(events, 2), ["ann", "end"]);
});

Deno.test("a hub does not count the private topics of others when it reports many topics", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus.db`, { sync: false });
  await using hub = await serveHub(bus, { port: 0, tokens });
  for (const [prefix, isCounted] of [["chat.", true], ["direct:", false]] as const) {
    const topics = Array.from({ length: MANY_TOPICS + 1 }, (_, index) => `${prefix}${index}`);
    bus.catalog.listTopics = () => ReadableStream.from([topics]);
    const [, text] = await ask(`${hub.url}/access?include=topics`, { headers: bearer("ann") });
    assert.equal(JSON.parse(text).hasManyTopics, isCounted);
  }
});
