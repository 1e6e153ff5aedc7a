/** Delayed events on each backend, and through each server. */
import assert from "node:assert/strict";
import { HubBus } from "../backends/hub/hub_bus.ts";
import type { RawBus, RawPublishOptions } from "../core/bus/bus.ts";
import { PUBLISHED_BY } from "../core/event/headers.ts";
import { serveHub } from "../servers/hub/mod.ts";
import { ACCESSES, type Backend, connectThrough, direct, testOn } from "./backend.ts";
import { awaitReady, takeTexts } from "./support/reading.ts";

const FAR_FUTURE = "2999-12-24T18:00:00.000000000Z";

/** Publishes an event on one bus, and expects it on another when it is due. */
async function checkDelay(publisher: RawBus, subscriber: RawBus): Promise<void> {
  await using events = await awaitReady(subscriber.subscribe("n"));
  await publisher.publish("n", "at once", { due: "2000-01-01T00:00Z" });
  assert.equal((await events.next()).value?.text(), "at once");
  await publisher.publish("n", "replaced", { due: FAR_FUTURE, key: "k" });
  await publisher.publish("n", "moved", { due: new Date(Date.now() + 30).toISOString(), key: "k" });
  assert.equal((await events.next()).value?.text(), "moved");
  const due = new Date(Date.now() + 30).toISOString();
  await publisher.publish("n", "later", { due, headers: { a: "b" }, via: ["0".repeat(32)] });
  const { value } = await events.next();
  assert.equal(value?.text(), "later");
  assert(value.time >= due.slice(0, -1));
  assert.deepEqual([value.headers, value.via], [{ a: "b" }, ["0".repeat(32)]]);
}

/** Delays events on a bus and on its servers, and cancels one. */
async function checkBus(bus: RawBus): Promise<void> {
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  for (const access of Object.values(ACCESSES)) {
    await using stack = new AsyncDisposableStack();
    await checkDelay(access === direct ? bus : await connectThrough(access, bus, stack), bus);
  }

  // The + of a time zone stands for a space here.
  const byHttp = await fetch(`${hub.url}/pub/n?due=${FAR_FUTURE.replace("Z", "+00:00")}`, {
    method: "POST",
    body: "1",
  });
  const { id, time } = await byHttp.json();
  assert.equal(time, FAR_FUTURE);
  assert.deepEqual(await bus.later?.list(), [{ id, time, topic: "n", size: 1 }]);
  assert.deepEqual([await bus.later?.cancel(id), await bus.later?.cancel(id)], [true, false]);
  assert.deepEqual(await bus.later?.list(), []);
  const wrong = await fetch(`${hub.url}/pub/n?due=soon`, { method: "POST", body: "1" });
  assert.equal(await wrong.text(), 'due= takes a time, or a length of time such as 10m, not "soon"\n');
}

/**
 * Lists events in the order in which they are due. Events that are due at the same moment are in the order of
 * publication.
 */
async function checkOrder(bus: RawBus): Promise<void> {
  const ids = [];
  for (const key of [undefined, "a", "b", undefined, "c"]) {
    ids.push((await bus.publish("n", "", { due: FAR_FUTURE, key })).id);
  }
  const first = await bus.publish("a", "", { due: "2999-01-01T00:00Z" });
  assert.deepEqual((await bus.later?.list())?.map(({ id }) => id), [first.id, ...ids]);
}

/** Lists the events of one author while they change, on a bus and through its hub. */
async function checkAuthors(bus: RawBus): Promise<void> {
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using client = new HubBus(hub.url);
  const schedule = (author: string, payload: string, options: RawPublishOptions) =>
    bus.publish("n", payload, { ...options, headers: { [PUBLISHED_BY]: author } });
  const expectListed = async (author: string | undefined, expected: readonly string[]) => {
    for (const { later } of [bus, client]) {
      assert.deepEqual((await later?.list({ author }))?.map(({ author, size }) => `${author} ${size}`), expected);
    }
  };
  const keyed = { due: FAR_FUTURE, key: "k" };
  const { id } = await schedule("ann", "é", keyed);
  await bus.publish("n", "", { due: "2999-01-01T00:00Z" });
  await expectListed("ann", ["ann 2"]);
  await schedule("bob", "1", { due: "2998-01-01T00:00Z" });
  await schedule("ann", "123", { cron: "0 3 29 2 *", timeZone: "UTC" });
  await expectListed("ann", ["ann 3", "ann 2"]);
  await schedule("ann", "1234", keyed);
  await expectListed(undefined, ["ann 3", "bob 1", "undefined 0", "ann 4"]);
  await bus.later?.cancel(id);
  await expectListed("ann", ["ann 3"]);
  await expectListed("eve", []);
}

/** Reads a delayed and a recurring event, on a bus and through its hub. */
async function checkRead(bus: RawBus): Promise<void> {
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using client = new HubBus(hub.url);
  const headers = { a: "b" };
  for (const schedule of [{ due: FAR_FUTURE }, { cron: "0 3 29 2 *", timeZone: "UTC" }]) {
    const { id, time } = await bus.publish("n.a", Uint8Array.of(0, 255), { ...schedule, headers });
    for (const { later } of [bus, client]) {
      const event = await later?.read(id) ?? assert.fail("no event");
      assert.deepEqual([event.time, event.topic, [...event.payload], event.headers], [time, "n.a", [0, 255], headers]);
      for (const other of ["*", `../events/${id}`]) assert.equal(await later?.read(other), undefined);
    }
    await bus.later?.cancel(id);
    assert.equal(await client.later.read(id), undefined);
  }
}

/** Schedules events with one key on two topics. */
async function checkKeyTopics(bus: RawBus): Promise<void> {
  for (const topic of ["a", "b", "a"]) await bus.publish(topic, "", { due: FAR_FUTURE, key: "k" });
  assert.deepEqual((await bus.later?.list())?.map(({ topic }) => topic).sort(), ["a", "b"]);
}

/** Lists the keys of schedules as they were published, on a bus and through its hub. */
async function checkListedKeys(bus: RawBus): Promise<void> {
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using client = new HubBus(hub.url);
  const longKey = "Zoë's 100% ".repeat(20);
  await client.publish("n", "", { cron: "0 3 29 2 *", timeZone: "UTC", key: "nightly" });
  await bus.publish("n", "", { due: "2999-01-01T00:00Z" });
  await bus.publish("n", "", { due: FAR_FUTURE, key: longKey });
  for (const { later } of [bus, client]) {
    assert.deepEqual((await later?.list())?.map(({ key }) => key), ["nightly", undefined, longKey]);
  }
}

/** Uses a key again after its event was cancelled, and after it was published. */
async function checkFreedKey(bus: RawBus): Promise<void> {
  await using events = await awaitReady(bus.subscribe("n"));
  const { id } = await bus.publish("n", "cancelled", { due: FAR_FUTURE, key: "k" });
  await bus.later?.cancel(id);
  for (const payload of ["first", "second"]) {
    await bus.publish("n", payload, { due: new Date(Date.now() + 30).toISOString(), key: "k" });
    assert.deepEqual(await takeTexts(events, 1), [payload]);
  }
  if (!bus.capabilities.deduplication) return;
  await bus.publish("n", "at once", { key: "k" });
  assert.deepEqual(await takeTexts(events, 1), ["at once"]);
}

/** Repeats a delayed event with a key before and after it is due, and once more after a later one has taken the key. */
async function checkRepeat(bus: RawBus): Promise<void> {
  await using events = await awaitReady(bus.subscribe("n"));
  const options = { due: new Date(Date.now() + 30).toISOString(), key: "k" };
  do await bus.publish("n", "reminder", options); while (Date.now() <= Date.parse(options.due));
  assert.deepEqual(await takeTexts(events, 1), ["reminder"]);
  assert.equal((await bus.publish("n", "repeat", options)).duplicate, true);
  const { id } = await bus.publish("n", "next", { due: FAR_FUTURE, key: "k" });
  assert.equal((await bus.publish("n", "repeat", options)).duplicate, true);
  if (bus.later !== undefined) assert.deepEqual((await bus.later.list()).map(({ id }) => id), [id]);
  for (const payload of ["other", "repeat"]) await bus.publish("n", payload, { ...options, key: "other" });
  await bus.publish("n", "last");
  assert.deepEqual(await takeTexts(events, 2), ["other", "last"]);
}

/** Tests the delayed events of a backend. */
export function testDelayedEvents(backend: Backend): void {
  testOn(backend, "the bus and its servers publish an event when it is due", checkBus);
  testOn(backend, "delayed events are listed in the order in which they are due", checkOrder);
  testOn(backend, "delayed events are listed with their sizes, and by their authors", checkAuthors);
  testOn(backend, "delayed and recurring events are listed with their keys", checkListedKeys);
  testOn(backend, "a delayed or recurring event can be read until it is cancelled", checkRead);
  testOn(backend, "a key replaces only the delayed event of its own topic", checkKeyTopics);
  testOn(backend, "the key of a delayed event is free once that is cancelled or published", checkFreedKey);
  testOn(backend, "a delayed event with the same key and due time is published once", checkRepeat);
}
