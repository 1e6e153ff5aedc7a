/** The rules of each store of MQTT sessions, as servers and operators use it: leases, lifetimes, wills and shares. */
import assert from "node:assert/strict";
import type {
  SessionChange,
  SessionRequest,
  SessionServer,
  SessionStore,
} from "../../../lib/core/bus/session_store.ts";
import { secondsLater } from "../../support/clock.ts";

const HOUR_SECONDS = 3600;
export const WILL = { event: "offline", delayMs: 0 };
const DELAYED_WILL = { ...WILL, delayMs: HOUR_SECONDS * 1000 };
const SHARED = { filter: "$share/s/a", options: "", share: "s" };

type Fields = Partial<SessionRequest>;

/** Returns the request of a new connection, by default for a session of two hours. */
export function createRequest(fields: Fields = {}): SessionRequest {
  const session = { user: "ann", client: "door", lifetimeMs: 2 * HOUR_SECONDS * 1000, maxSessions: 10 };
  return { ...session, lease: crypto.randomUUID(), isClean: false, will: undefined, ...fields };
}

export function createChange(request: SessionRequest, fields: Partial<SessionChange> = {}): SessionChange {
  return { ...request, state: "saved", subscriptions: [], unsubscribed: [], ...fields };
}

export async function connect(server: SessionServer, fields?: Fields): Promise<SessionRequest> {
  const request = createRequest(fields);
  assert.notEqual(await server.open(request), "full");
  return request;
}

/** Returns whether the connection still had its session. */
export async function save(
  server: SessionServer,
  request: SessionRequest,
  fields?: Partial<SessionChange>,
): Promise<boolean> {
  return (await server.save([createChange(request, fields)], [], false))[0];
}

/** Connects and disconnects. */
async function sleep(server: SessionServer, fields?: Fields): Promise<SessionRequest> {
  const request = await connect(server, fields);
  await save(server, request, { release: request });
  return request;
}

/** Returns the clients whose wills a sweep finds due. */
async function sweepAfter(hours: number, server: SessionServer): Promise<string[]> {
  using _ = secondsLater(hours * HOUR_SECONDS);
  return (await server.sweep()).wills.map(({ client }) => client).sort();
}

/** Registers a test that gets an empty store, and one of its servers. */
export type SessionTest = (name: string, run: (server: SessionServer, sessions: SessionStore) => Promise<void>) => void;

/** Registers the tests of the rules. */
export function testSessionRules(test: SessionTest): void {
  test("a session resumes with its last state and subscriptions", async (server) => {
    const request = await connect(server);
    await save(server, request, { subscriptions: ["a", "b", "c"].map((filter) => ({ filter, options: "old" })) });
    await save(server, request, {
      state: "last",
      subscriptions: [{ filter: "b", options: "new" }],
      unsubscribed: ["c"],
    });
    assert.deepEqual(await server.open(createRequest()), {
      state: "last",
      subscriptions: [{ filter: "a", options: "old" }, { filter: "b", options: "new" }],
    });
  });

  test("a session resumes only within its lifetime, even before a sweep", async (server) => {
    for (
      const [hours, lifetimeMs, isNew] of [[0.5, 3_600_000, false], [2, 3_600_000, true], [
        1e5,
        Infinity,
        false,
      ]] as const
    ) {
      const { client } = await sleep(server, { client: `after ${hours} hours`, lifetimeMs });
      using _ = secondsLater(hours * HOUR_SECONDS);
      assert.equal(await server.open(createRequest({ client })) === "new", isNew, client);
    }
  });

  test("a session starts empty after a clean start, or after a connection without a lifetime", async (server) => {
    for (const [first, second] of [[{}, { isClean: true }], [{ lifetimeMs: 0, will: WILL }, {}]]) {
      const request = await connect(server, { ...first, isClean: true });
      await save(server, request, { subscriptions: [SHARED] });
      await server.deleteWill(request);
      assert.equal(await server.open(createRequest(second)), "new");
      assert.deepEqual(await server.open(createRequest()), { state: undefined, subscriptions: [] });
    }
  });

  test("a save changes nothing once its connection has lost or released the session", async (server) => {
    const [lost, released] = [await connect(server), await sleep(server, { client: "lamp" })];
    const changes = [
      createChange(await connect(server)),
      ...[lost, released].map((it) => createChange(it, { state: "" })),
    ];
    assert.deepEqual(await server.save(changes, [], false), [true, false, false]);
    for (const { client } of [lost, released]) {
      assert.deepEqual(await server.open(createRequest({ client })), { state: "saved", subscriptions: [] });
    }
  });

  test("a user's limit refuses only a further session that outlasts its connection", async (server) => {
    const isFull = async (fields: Fields) => await server.open(createRequest({ maxSessions: 1, ...fields })) === "full";
    const brief = { lifetimeMs: 0, will: WILL };
    const lamp = await connect(server, { client: "lamp", maxSessions: 1, ...brief });
    for (const fields of [{}, {}, { isClean: true }, { user: "bob" }, { client: "bell", ...brief }]) {
      assert.equal(await isFull(fields), false, JSON.stringify(fields));
    }
    await server.deleteWill(lamp);
    for (const client of ["new", "lamp"]) assert.equal(await isFull({ client }), true, client);
  });

  test("a share keeps its position only while a session subscribes to it", async (server) => {
    const requests = [await connect(server), await connect(server, { client: "lamp" })];
    const changes = requests.map((request) => createChange(request, { subscriptions: [SHARED] }));
    await server.save(changes, [{ name: "s", state: "7" }, { name: "unused", state: "8" }], false);
    assert.equal(await server.readShare("unused"), undefined);
    for (const request of requests) {
      assert.equal(await server.readShare("s"), "7");
      await save(server, request, { unsubscribed: [SHARED.filter] });
    }
    assert.equal(await server.readShare("s"), undefined);
  });

  test("a will is due after its delay, or when its session ends", async (server) => {
    await connect(server, { client: "connected", will: WILL });
    await sleep(server, { client: "delayed", will: DELAYED_WILL, lifetimeMs: Infinity });
    await sleep(server, { client: "ended", will: DELAYED_WILL, lifetimeMs: 0 });
    assert.deepEqual(await sweepAfter(0, server), ["ended"]);
    assert.deepEqual(await sweepAfter(1.5, server), ["delayed", "ended"]);
  });

  test("the end of a connection replaces the will and the lifetime of its start", async (server, sessions) => {
    await save(server, await connect(server, { will: WILL }), { release: { lifetimeMs: 0, will: undefined } });
    assert.deepEqual([await sessions.list(), await sweepAfter(0, server)], [[], []]);
  });

  test("a returning client gets its last will first, unless it resumes within the delay", async (server) => {
    const returns = [[WILL, {}, 0, true], [DELAYED_WILL, { isClean: true }, 0, true], [DELAYED_WILL, {}, 0, false], [
      DELAYED_WILL,
      {},
      1.5,
      true,
    ]] as const;
    for (const [index, [will, fields, hours, isDue]] of returns.entries()) {
      const { user, client, lease } = await (will === WILL ? connect : sleep)(server, { client: `${index}`, will });
      using _ = secondsLater(hours * HOUR_SECONDS);
      const expected = isDue ? { user, client, lease, event: will.event } : { state: "saved", subscriptions: [] };
      assert.deepEqual(await server.open(createRequest({ client, ...fields })), expected);
    }
  });

  test("a session that resumes neither expires nor has a due will", async (server, sessions) => {
    await sleep(server, { will: DELAYED_WILL });
    await connect(server, { will: DELAYED_WILL });
    assert.deepEqual(await sweepAfter(3, server), []);
    assert.deepEqual(await sessions.list(), [{ user: "ann", client: "door", filters: [] }]);
  });

  test("deleting a published will spares the will of a later connection", async (server) => {
    const first = await sleep(server, { will: WILL });
    await server.deleteWill(first);
    const second = await sleep(server, { will: WILL });
    await server.deleteWill(first);
    assert.deepEqual(await sweepAfter(0, server), ["door"]);
    await server.deleteWill(second);
    assert.deepEqual(await sweepAfter(0, server), []);
  });

  test("a sweep deletes only the sessions that have expired", async (server, sessions) => {
    const [expired, kept] = [await sleep(server), await sleep(server, { client: "lamp", lifetimeMs: 1e9 })];
    await sweepAfter(3, server);
    assert.deepEqual([await sessions.delete(expired), await sessions.delete(kept)], [false, true]);
  });

  test("a sweep returns the wills of another server only once that is dead", async (server, sessions) => {
    {
      await using other = await sessions.addServer();
      await connect(other, { client: "connected", will: WILL });
      await sleep(other, { client: "offline", will: DELAYED_WILL });
      assert.deepEqual(await sweepAfter(1.5, server), []);
    }
    assert.deepEqual(await sweepAfter(1.5, server), ["connected", "offline"]);
  });

  test("the list has the lasting sessions by name, without the expired ones", async (server, sessions) => {
    await sleep(server, { user: "bob", client: "bell", lifetimeMs: Infinity });
    await save(server, await connect(server), { subscriptions: [SHARED] });
    await sleep(server, { client: "expired", lifetimeMs: 1000 });
    await connect(server, { client: "brief", lifetimeMs: 0, will: WILL });
    using _ = secondsLater(2);
    const rows = (await sessions.list()).map(({ client, filters, disconnected }) => [client, filters, !disconnected]);
    assert.deepEqual(rows, [["door", [SHARED.filter], true], ["bell", [], false]]);
  });

  test("the list shows the client of a dead server as offline, even before a sweep", async (server, sessions) => {
    const { lifetimeMs } = await connect(server);
    await server[Symbol.asyncDispose]();
    const [{ disconnected = "", expires = "" }] = await sessions.list();
    assert.equal(Date.parse(expires) - Date.parse(disconnected), lifetimeMs);
  });

  test(
    "a sweep reports the connections that another server has taken, also without a lifetime",
    async (server, sessions) => {
      const lost = [await connect(server), await connect(server, { client: "brief", lifetimeMs: 0 })];
      await connect(server, { client: "kept" });
      await sleep(server, { client: "offline" });
      await using other = await sessions.addServer();
      for (const { client } of [...lost, { client: "offline" }]) await connect(other, { client, lifetimeMs: 0 });
      assert.deepEqual((await server.sweep()).lost, lost.map(({ lease }) => lease));
      assert.deepEqual([(await server.sweep()).lost, (await other.sweep()).lost], [[], []]);
    },
  );

  test("deleting a session makes its will due", async (server, sessions) => {
    const request = await connect(server, { will: DELAYED_WILL });
    await server.save(
      [createChange(request, { subscriptions: [SHARED], release: request })],
      [{ name: "s", state: "7" }],
      false,
    );
    assert.deepEqual([await sessions.delete(request), await sessions.delete(request)], [true, false]);
    assert.deepEqual([await sweepAfter(0, server), await sessions.list()], [["door"], []]);
    assert.equal(await server.readShare("s"), undefined);
  });

  test("a share keeps its state when its only session subscribes again", async (server) => {
    const request = await connect(server);
    await server.save([createChange(request, { subscriptions: [SHARED] })], [{ name: "s", state: "7" }], false);
    await save(server, request, { subscriptions: [{ ...SHARED, options: "new" }] });
    assert.equal(await server.readShare("s"), "7");
  });
}
