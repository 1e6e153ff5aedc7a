import assert from "node:assert/strict";
import { MemoryKeeper } from "../../../lib/servers/mqtt/memory_keeper.ts";
import { secondsLater } from "../../support/clock.ts";

const WILL = { client: "a", toEvent: () => ({ topic: "a", payload: "" }), logIn: () => Promise.reject() };
const owner = { takeOver: () => Promise.reject(new Error("the session is free")) };

/** Opens a session, and returns whether it was there. */
async function isKept(sessions: MemoryKeeper, name: string, lifetimeMs = 60_000): Promise<boolean> {
  const { session, isPresent } = await sessions.open(name, { owner, isClean: false, lifetimeMs });
  await sessions.release(name, session);
  return isPresent;
}

Deno.test("a session is kept as long as its client wants", async () => {
  const sessions = new MemoryKeeper(10, () => Promise.resolve());
  assert.equal(await isKept(sessions, "a"), false);
  assert.equal(await isKept(sessions, "a", 0), true);
  assert.equal(await isKept(sessions, "a"), false);
  const { isPresent } = await sessions.open("a", { owner, isClean: true, lifetimeMs: 0 });
  assert.equal(isPresent, false);
});

Deno.test("a session expires its lifetime after its last connection, also between two sweeps", async () => {
  const sessions = new MemoryKeeper(10, () => Promise.resolve());
  for (const [seconds, expected] of [[0, false], [50, true], [100, true], [170, false]] as const) {
    using _ = secondsLater(seconds);
    assert.equal(await isKept(sessions, "a"), expected, `after ${seconds} s`);
  }
});

Deno.test("the oldest sessions are removed if there are too many", async () => {
  const sessions = new MemoryKeeper(2, () => Promise.resolve());
  for (const name of ["a", "b", "c"]) await isKept(sessions, name);
  assert.equal(await isKept(sessions, "b"), true);
  assert.equal(await isKept(sessions, "a"), false);
  assert.equal(await isKept(sessions, "c"), false);
});

Deno.test("the sessions of one user do not displace that of another", async () => {
  const sessions = new MemoryKeeper(5, () => Promise.resolve());
  // A session that returns counts once, and a space in a client identifier makes no new user.
  for (const name of ["ann a", "ann b", "ann b", "ann b", "eve a a", "eve b b", "eve c c", "eve d d", "eve e e"]) {
    await isKept(sessions, name);
  }
  assert.deepEqual([await isKept(sessions, "ann a"), await isKept(sessions, "ann b")], [true, true]);
});

Deno.test("if a kept session shrinks, the limit counts only what is left of it", async () => {
  const sessions = new MemoryKeeper(4, () => Promise.resolve());
  for (let round = 0; round < 10; round++) {
    const { session } = await sessions.open("a", { owner, isClean: true, lifetimeMs: 1000 });
    for (let id = 1; id <= 3; id++) session.awaitingPubrel.set(id, Promise.reject(new Error("refused")));
    for (const publishing of session.awaitingPubrel.values()) publishing.catch(() => {});
    await sessions.release("a", session);
    // The answers of the bus come after the client has gone.
    session.awaitingPubrel.clear();
  }
  await isKept(sessions, "b");
  assert.equal(await isKept(sessions, "b"), true);
});

async function tickLater(sessions: MemoryKeeper, seconds: number): Promise<void> {
  using _ = secondsLater(seconds);
  await sessions.tick();
}

for (const [delayMs, lifetimeMs] of [[60_000, 600_000], [600_000, 60_000]]) {
  Deno.test(`a will with a delay of ${delayMs} ms in a session of ${lifetimeMs} ms is due after the shorter`, async () => {
    let published = 0;
    const sessions = new MemoryKeeper(10, () => Promise.resolve(published++));
    const will = { ...WILL, delayMs, bytes: 0 };
    const { session } = await sessions.open("a", { owner, isClean: true, lifetimeMs });
    await sessions.release("a", session, will);
    await tickLater(sessions, 50);
    assert.equal(published, 0);
    await tickLater(sessions, 60);
    assert.equal(published, 1);
    await sessions.close();
    assert.equal(published, 1);
  });
}

Deno.test("a will that is too large to wait is published at once", async () => {
  let published = 0;
  const sessions = new MemoryKeeper(10, () => Promise.resolve(published++));
  const will = { ...WILL, delayMs: 60_000, bytes: 64_000 };
  const { session } = await sessions.open("a", { owner, isClean: true, lifetimeMs: 60_000 });
  await sessions.release("a", session, will);
  assert.equal(published, 1);
});
