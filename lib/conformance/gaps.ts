/**
 * Which subscribers get a gap when events are removed while they are away: on each backend, directly and at a server.
 */
import assert from "node:assert/strict";
import type { RawBus, RawSubscribeOptions } from "../core/bus/bus.ts";
import { type Access, ACCESSES, connectThrough, type Store, type StoringBackend, testOnStores } from "./backend.ts";
import { within } from "./support/deadline.ts";
import { awaitPortRelease, freePort } from "./support/ports.ts";
import { awaitReady, take } from "./support/reading.ts";
import { temporaryDirectory } from "./support/temporary.ts";

/** Publishes events. The topic of each is its payload without digits. Returns their ids. */
async function publish(store: Store, payloads: readonly string[]): Promise<string[]> {
  await using bus = store.open();
  const ids = [];
  for (const payload of payloads) ids.push((await bus.publish(payload.replace(/\d/, ""), payload)).id);
  return ids;
}

/** How a subscriber resumes: after an event, with a cursor, or by itself when its server is there again. */
const RESUME_MODES = {
  "directly, after an event": { route: "direct", from: "start", resumes: "after" },
  "directly, with a cursor": { route: "direct", from: "start", resumes: "cursor" },
  "at a hub, after an event": { route: "hub", from: "start", resumes: "after" },
  "at a hub, with a cursor": { route: "hub", from: "start", resumes: "cursor" },
  "at a hub that is restarted": { route: "hub", from: "start", resumes: "itself" },
  "at a hub that is restarted, from now": { route: "hub", from: "now", resumes: "itself" },
  "at a 9P server, after an event": { route: "ninep", from: "start", resumes: "after" },
  "at a 9P server, with a cursor": { route: "ninep", from: "start", resumes: "cursor" },
  "at a 9P server that is restarted": { route: "ninep", from: "start", resumes: "itself" },
  "at a 9P server that is restarted, from now": { route: "ninep", from: "now", resumes: "itself" },
} as const;

/** The subscriber wants the topic `n`, receives the first events, and is away during the others. */
const RECEIVED = ["n1", "n2", "other", "n3"];
const MISSED = ["n4", "other", "n5"];

/** The events and gaps that the subscriber receives when it is back, by the number of removed events. */
const EXPECTED = {
  0: "n4 n5 n6",
  // Only events that it has received, or does not want.
  2: "n4 n5 n6",
  3: "n4 n5 n6",
  4: "n4 n5 n6",
  5: "GAP n5 n6",
  7: "GAP n6",
};

/** Returns the events and gaps that a subscriber receives when it resumes after some events were removed. */
async function resume(
  store: Store,
  { route, from, resumes }: typeof RESUME_MODES[keyof typeof RESUME_MODES],
  removed: number,
): Promise<string> {
  const access = ACCESSES[route];
  const found: string[] = [];
  let saved: string | undefined;
  const cursor = resumes === "cursor" ? { load: () => saved, save: (text: string) => void (saved = text) } : undefined;
  const subscribe = (bus: RawBus, from: RawSubscribeOptions["from"]) =>
    awaitReady(bus.subscribe("n", { from, cursor, onGap: () => found.push("GAP") }));
  const readUntil = async (last: string) => {
    while (found.at(-1) !== last) {
      const { value } = await within(events.next(), last);
      found.push(value?.text() ?? "END");
      await value?.ack();
    }
    return found.splice(0).join(" ");
  };
  let bus = store.open();
  let server = await access.serve(bus, resumes === "itself" ? await freePort() : 0);
  let client = access.connect(bus, server.port);
  let events = await subscribe(client, from);
  const ids = await publish(store, RECEIVED);
  assert.equal(await readUntil("n3"), "n1 n2 n3");
  if (resumes !== "itself") await client.close();
  await server.close();
  await bus.close();
  ids.push(...await publish(store, MISSED));
  if (removed > 0) await store.remove(ids, removed);
  bus = store.open();
  if (resumes === "itself") await awaitPortRelease(server.port);
  server = await access.serve(bus, resumes === "itself" ? server.port : 0);
  if (resumes !== "itself") {
    client = access.connect(bus, server.port);
    events = await subscribe(client, { after: ids[RECEIVED.length - 1] });
  }
  await publish(store, ["n6"]);
  const result = await readUntil("n6");
  await client.close();
  await server.close();
  await bus.close();
  return result;
}

/**
 * The events and gaps for a subscriber that acknowledges some of the events `n1 n2 other n3 n4`, by the number of
 * removed events.
 */
const EXPECTED_BY_ACKS: Record<string, readonly string[]> = {
  "n1 n2 n4": ["n3 n5", "n3 n5", "n3 n5", "n3 n5", "GAP n5", "GAP n5"],
  "n4": ["n1 n2 n3 n5", "GAP n2 n3 n5", "GAP n3 n5", "GAP n3 n5", "GAP n5", "GAP n5"],
  "n4 n1 n3": ["n2 n5", "n2 n5", "GAP n5", "GAP n5", "GAP n5", "GAP n5"],
  "n4 n2 n1 n3": ["n5", "n5", "n5", "n5", "n5", "n5"],
};

/**
 * Returns the events and gaps that a subscriber receives when events were removed after it had acknowledged some of
 * them.
 */
async function resumeUnhandled(store: Store, access: Access, handled: string, removed: number): Promise<string> {
  let saved: string | undefined;
  const cursor = { load: () => saved, save: (text: string) => void (saved = text) };
  const read = async (count: number, acknowledged: readonly string[]) => {
    const found: string[] = [];
    await using stack = new AsyncDisposableStack();
    const client = await connectThrough(access, stack.use(store.open()), stack);
    const onGap = () => found.push("GAP");
    const events = await take(client.subscribe("n", { cursor, ack: "manual", until: "now", onGap }), count);
    found.push(...events.map((event) => event.text()));
    for (const text of acknowledged) await events.find((event) => event.text() === text)?.ack();
    return found.join(" ");
  };
  const ids = await publish(store, ["n1", "n2", "other", "n3", "n4"]);
  await read(4, handled.split(" "));
  ids.push(...await publish(store, ["n5"]));
  if (removed > 0) await store.remove(ids, removed);
  return await read(Infinity, []);
}

/**
 * Reads the stored events with a cursor, and leaves the last few unacknowledged. Returns their payloads, and the gaps.
 */
async function readWithCursor(cursor: string, store: Store, access: Access, inFlight = 0): Promise<string> {
  const found: string[] = [];
  await using stack = new AsyncDisposableStack();
  const client = await connectThrough(access, stack.use(store.open()), stack);
  const unhandled = [];
  await using events = client.subscribe("n", { cursor, ack: "manual", until: "now", onGap: () => found.push("GAP") });
  for await (const event of events) {
    found.push(event.text());
    if (unhandled.push(event) > inFlight) await unhandled.shift()?.ack();
  }
  return found.join(" ");
}

/** Starts a cursor at the stored events, and reads none. */
async function initCursor(cursor: string, store: Store, access: Access): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const client = await connectThrough(access, stack.use(store.open()), stack);
  const events = await awaitReady(client.subscribe("n", { cursor, from: "start" }));
  await events.return();
}

/** Returns the stored events and the gaps of one run. It acknowledges each event but one. */
async function readStored(bus: RawBus, options: RawSubscribeOptions, unacknowledged?: string): Promise<string> {
  const found: string[] = [];
  await using events = bus.subscribe("n", { until: "now", ...options, ack: "manual", onGap: () => found.push("GAP") });
  for await (const event of events) {
    found.push(event.text());
    if (event.text() !== unacknowledged) await event.ack();
  }
  return found.join(" ");
}

/** Tests the gaps of a backend. */
export function testGaps(backend: StoringBackend): void {
  const test = testOnStores.bind(undefined, backend);

  test(
    "a subscriber that resumes gets a gap exactly if an event that it has not received was removed",
    async (create) => {
      await Promise.all(
        Object.entries(RESUME_MODES).filter(([, { route }]) => route in ACCESSES).map(async ([name, mode]) => {
          const found: Record<string, string> = {};
          for (const removed of Object.keys(EXPECTED)) found[removed] = await resume(create(), mode, Number(removed));
          assert.deepEqual(found, EXPECTED, name);
        }),
      );
    },
  );

  test(
    "a subscriber with a cursor gets a gap exactly if an event that it has not acknowledged was removed",
    async (create) => {
      await Promise.all(
        Object.entries(ACCESSES).map(async ([name, access]) => {
          for (const [handled, expected] of Object.entries(EXPECTED_BY_ACKS)) {
            for (const [removed, events] of expected.entries()) {
              const found = await resumeUnhandled(create(), access, handled, removed);
              assert.equal(found, events, `${name}, ${handled}, ${removed} removed`);
            }
          }
        }),
      );
    },
  );

  test("a cursor gets no gap for an event that it acknowledged a run before an earlier one", async (create) => {
    using directory = temporaryDirectory();
    for (const hasEnd of [false, true]) {
      const [store, cursor] = [create(), `${directory.path}/${hasEnd}`];
      await using bus = store.open();
      const [first, second] = [await bus.publish("n", "n1"), await bus.publish("n", "n2")];
      assert.equal(await readStored(bus, { cursor }, "n1"), "n1 n2");
      assert.equal(await readStored(bus, { cursor, until: hasEnd ? { before: second.time } : "now" }), "n1");
      await store.remove([first.id, second.id], 2);
      assert.equal(await readStored(bus, { cursor }), "");
    }
  });

  test("a subscriber gets a gap when events before and after its end time were removed", async (create) => {
    const store = create();
    await using bus = store.open();
    const published = [await bus.publish("other", ""), await bus.publish("n", "n1"), await bus.publish("n", "n2")];
    await store.remove(published.map(({ id }) => id), 3);
    const period = { from: { after: published[0].id }, until: { before: published[2].time } };
    assert.equal(await readStored(bus, period), "GAP");
  });

  test("a cursor from a time gets a gap when its event was removed with an older copy", async (create) => {
    using directory = temporaryDirectory();
    const [store, cursor] = [create(), `${directory.path}/cursor`];
    await using bus = store.open();
    const first = await bus.publish("n", "n1");
    assert.equal(await readStored(bus, { from: "start" }), "n1");
    const copy = await bus.publish("n", "n2", { time: "2020-01-01T00:00Z" });
    await readStored(bus, { cursor, from: { since: first.time } }, "n1");
    await store.remove([first.id, copy.id], 2);
    assert.equal(await readStored(bus, { cursor }), "GAP");
  });

  test("a subscriber receives a new copy in place of a removed one of the same time", async (create) => {
    const store = create();
    await using bus = store.open();
    await using publisher = store.open();
    // Several subscriptions may share a cache.
    await using _other = bus.subscribe("other");
    for (const payload of ["n1", "n2"]) {
      const { id } = await publisher.publish("n", payload, { time: "2020-01-01T00:00Z" });
      assert.equal(await readStored(bus, { from: "start" }), payload);
      await store.remove([id], 1);
    }
  });

  test("a cursor that always has an event in flight gets no gap for acknowledged ones", async (create) => {
    using directory = temporaryDirectory();
    for (const [name, access] of Object.entries(ACCESSES)) {
      const [store, cursor] = [create(), `${directory.path}/${name}`];
      const ids = await publish(store, ["n1", "n2", "n3", "n4", "n5"]);
      await readWithCursor(cursor, store, access, 1);
      await store.remove(ids, 3);
      assert.equal(await readWithCursor(cursor, store, access), "n5", name);
    }
  });

  test("a cursor that has read nothing gets a gap for events that were removed after it began", async (create) => {
    using directory = temporaryDirectory();
    for (const [name, access] of Object.entries(ACCESSES)) {
      const store = create();
      const [early, late] = ["early", "late"].map((time) => `${directory.path}/${name}-${time}`);
      const ids = await publish(store, ["n1", "n2", "n3"]);
      await initCursor(early, store, access);
      await store.remove(ids, 2);
      await initCursor(late, store, access);
      assert.equal(await readWithCursor(early, store, access), "GAP n3", name);
      assert.equal(await readWithCursor(late, store, access), "n3", name);
    }
  });

  test("a cursor gets one gap for an emptied bus, also after a new event", async (create) => {
    using directory = temporaryDirectory();
    for (const [name, access] of Object.entries(ACCESSES)) {
      const [store, cursor] = [create(), `${directory.path}/${name}`];
      const ids = await publish(store, ["n1", "n2"]);
      await readWithCursor(cursor, store, access, 1);
      await store.remove(ids, 2);
      assert.equal(await readWithCursor(cursor, store, access), "GAP", name);
      await publish(store, ["n3"]);
      assert.equal(await readWithCursor(cursor, store, access), "n3", name);
    }
  });
}
