/** The member `producer`, by which a hub recognizes the retries of a client. */
import assert from "node:assert/strict";
import { Tokens } from "../../../../lib/servers/hub/mod.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { LocalHub } from "../local_hub.ts";
import { type Heard, RawWebSocket } from "../raw_websocket.ts";

const FIRST = { id: "p", sequence: 0, oldest: 0 };

/** Publishes an event on a new connection, and returns the payload of the answer. */
async function publish(hub: LocalHub, members: object, token?: string): Promise<Heard> {
  using client = await RawWebSocket.connect(hub.port, { headers: { Authorization: token ? `Bearer ${token}` : null } });
  await client.say({ type: "n", payload: 1, ...members, ref: 1 });
  return (await client.hear()).payload;
}

for (const bus of ["a SQLite bus", "another hub"]) {
  Deno.test(`a hub on ${bus} stores one event for each token, producer and sequence`, async () => {
    using directory = temporaryDirectory();
    const database = `sqlite:${directory.path}/bus`;
    await using upstream = bus === "a SQLite bus" ? undefined : await LocalHub.start(database);
    const tokens = await Tokens.parse("1 alice all\n2 bob all");
    await using hub = await LocalHub.start(upstream?.wsUrl ?? database, { tokens, anonymous: true });
    const ids = new Set<string>();
    for (const token of ["1", "2", undefined]) {
      for (const producer of [FIRST, { ...FIRST, sequence: 1023 }, { ...FIRST, id: "alice p" }]) {
        const answer = await publish(hub, { producer }, token);
        assert.deepEqual(await publish(hub, { producer }, token), answer);
        ids.add(answer.receipts?.[0][1] ?? assert.fail(answer.reason));
      }
    }
    assert.equal(ids.size, 9);
  });
}

Deno.test("a hub recognizes the retries of a whole window when the oldest event lags", async () => {
  using directory = temporaryDirectory();
  await using hub = await LocalHub.start(directory.path);
  using client = await RawWebSocket.connect(hub.port);
  const events = Array.from({ length: 1200 }, (_, sequence) => {
    return {
      type: "n",
      payload: 1,
      ref: sequence,
      producer: { id: "p", sequence, oldest: Math.max(0, sequence - 1023) },
    };
  });
  const publishLast = async (count: number) => {
    await client.say(...events.slice(-count));
    const ids: string[] = [];
    while (ids.length < count) {
      const { payload } = await client.hear();
      for (const [, id] of payload.receipts ?? assert.fail(payload.reason)) ids.push(id);
    }
    return ids.sort();
  };
  const ids = await publishLast(1200);
  assert.deepEqual(await publishLast(1024), ids.slice(-1024));
});

Deno.test("a hub refuses an invalid producer", async () => {
  await using hub = await LocalHub.start();
  const changes = [
    ...["", 5, "x".repeat(1001), "\ud83d"].map((id) => ({ id })),
    ...["0", 0.5, 1024].map((sequence) => ({ sequence })),
    ...[-1, 1, undefined].map((oldest) => ({ oldest })),
  ];
  for (const producer of changes.map((change) => ({ ...FIRST, ...change }))) {
    const { code, reason } = await publish(hub, { producer });
    assert.equal(code, "invalid", JSON.stringify(producer));
    assert.match(reason, /^"producer" takes/);
  }
});

Deno.test("a hub refuses an event whose producer no longer awaits it", async () => {
  using directory = temporaryDirectory();
  await using hub = await LocalHub.start(`sqlite:${directory.path}/bus`);
  await publish(hub, { producer: { ...FIRST, sequence: 1, oldest: 1 } });
  assert.equal((await publish(hub, { producer: FIRST })).code, "conflict");
});

Deno.test("a hub takes a retry within a day, and reports an unknown outcome for an older one", async () => {
  using directory = temporaryDirectory();
  await using hub = await LocalHub.start(`sqlite:${directory.path}/bus`);
  const retry = (hours: number) => publish(hub, { producer: { ...FIRST, age_ms: hours * 3_600_000 } });
  const first = await publish(hub, { producer: FIRST });
  assert.deepEqual(await retry(23), first);
  assert.equal((await retry(25)).code, "unknown-outcome");
});

Deno.test("a hub schedules a delayed event once when its producer sends it again", async () => {
  using directory = temporaryDirectory();
  await using hub = await LocalHub.start(directory.path);
  const { receipts } = await publish(hub, { producer: FIRST, due: "1h" });
  assert.equal(
    (await publish(hub, { producer: FIRST, due: "1h" })).receipts[0][1],
    receipts[0][1] ?? assert.fail("no id"),
  );
});

Deno.test("a hub ignores a field producer that a basic client has for its own use", async () => {
  await using hub = await LocalHub.start();
  for (const producer of [null, "billing", { id: 5 }]) assert.equal((await publish(hub, { producer })).code, undefined);
});
