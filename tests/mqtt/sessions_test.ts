import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { ClientSubscription } from "../../lib/mqtt/client_subscription.ts";
import { Sessions } from "../../lib/mqtt/sessions.ts";
import { within } from "../support/deadline.ts";
import { temporaryDirectory } from "../support/temporary.ts";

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

Deno.test("a session whose subscription remembers many events counts as much as several", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const subscription = new ClientSubscription({
    bus,
    capabilities: { hasLatest: false, canResume: true },
    filters: { filters: ["a"], isOneLevel: false },
    qos: 0,
    isDurable: true,
    onMissed: assert.ifError,
  });
  const live = await subscription.begin();
  const received = Promise.withResolvers<void>();
  let count = 0;
  const deliver = () => {
    if (++count === 501) received.resolve();
    return Promise.resolve({ acknowledged: Promise.resolve() });
  };
  const running = subscription.run(live, deliver, (send) => send());
  for (let i = 0; i <= 500; i++) await bus.publish("a", "x");
  await within(received.promise, "the events");
  await subscription.end();
  await running;

  for (const [max, isPresent] of [[10, false], [100, true]] as const) {
    const sessions = new Sessions(max);
    const { session } = await sessions.open("a", OWNER, { isClean: false, lifetimeMs: 60_000 });
    session.subscriptions.set("a", subscription);
    sessions.release("a", session);
    assert.equal(await isKept(sessions, "a"), isPresent);
  }
});
