import assert from "node:assert/strict";
import { Sessions } from "../../lib/mqtt/sessions.ts";

const OWNER = { takeOver: () => Promise.reject(new Error("the session is free")) };

/** Opens a session, and returns whether it was there. */
async function isKept(sessions: Sessions, name: string, lifetimeMs = 60_000): Promise<boolean> {
  const { session, isPresent } = await sessions.open(name, OWNER, { isClean: false, lifetimeMs });
  sessions.release(name, session);
  return isPresent;
}

Deno.test("a session is kept as long as its client wants", async () => {
  const sessions = new Sessions(10);
  assert.equal(await isKept(sessions, "a"), false);
  assert.equal(await isKept(sessions, "a", 0), true);
  assert.equal(await isKept(sessions, "a"), false);
  const { isPresent } = await sessions.open("a", OWNER, { isClean: true, lifetimeMs: 0 });
  assert.equal(isPresent, false);
});

Deno.test("the oldest sessions are removed if there are too many", async () => {
  const sessions = new Sessions(2);
  for (const name of ["a", "b", "c"]) await isKept(sessions, name);
  assert.equal(await isKept(sessions, "b"), true);
  assert.equal(await isKept(sessions, "a"), false);
  assert.equal(await isKept(sessions, "c"), false);
});

Deno.test("if a kept session shrinks, the limit counts only what is left of it", async () => {
  const sessions = new Sessions(4);
  for (let round = 0; round < 10; round++) {
    const { session } = await sessions.open("a", OWNER, { isClean: true, lifetimeMs: 1000 });
    for (let id = 1; id <= 3; id++) session.received.set(id, Promise.reject(new Error("refused")));
    for (const publishing of session.received.values()) publishing.catch(() => {});
    sessions.release("a", session);
    // The answers of the bus come after the client has gone.
    session.received.clear();
  }
  await isKept(sessions, "b");
  assert.equal(await isKept(sessions, "b"), true);
});
