/** The latest event of each topic, while publishers change the topics: on each backend, directly and at a server. */
import assert from "node:assert/strict";
import type { RawBus, RawSubscribeOptions, RawSubscription } from "../core/bus/bus.ts";
import type { RawEvent } from "../core/event/event.ts";
import { wrapBus } from "../core/typed/wrap.ts";
import { ACCESSES, connectThrough, registerTest, type Store, type StoringBackend } from "./backend.ts";
import { until, within } from "./support/deadline.ts";
import { awaitReady, REJECT_ON_LOSS, take } from "./support/reading.ts";

/** More topics than a backend reads at once. */
const TOPICS = /* @__PURE__ */ Array.from({ length: 400 }, (_, number) => `lamp.${number}`);

/** Publishes events, and remembers them. The payload of each is its number. */
class Publisher {
  /** The last payload of each topic. */
  readonly values = new Map<string, string>();
  readonly #ids: string[] = [];
  readonly #store: Store;
  readonly #bus: RawBus;

  constructor(store: Store, bus: RawBus) {
    this.#store = store;
    this.#bus = bus;
  }

  async publish(topics: readonly string[], headers?: Record<string, string>): Promise<void> {
    const published = await Promise.all(topics.map((topic, at) => {
      const payload = `${this.#ids.length + at}`;
      this.values.set(topic, payload);
      return this.#bus.publish(topic, payload, { headers });
    }));
    this.#ids.push(...published.map(({ id }) => id));
  }

  /** Gives each topic a new event, and removes all earlier ones. */
  async replaceAll(headers?: Record<string, string>): Promise<void> {
    await this.publish(TOPICS, headers);
    const count = this.#ids.length - TOPICS.length;
    if (count > 0) await this.#store.remove(this.#ids, count);
  }

  /** Changes topics again and again. Returns the function that stops it. */
  keepPublishing(): () => Promise<void> {
    let isDone = false;
    const publishing = (async () => {
      // The limit is for a backend that publishes without a turn of the event loop.
      for (let count = 0; count < TOPICS.length && !isDone; count++) await this.changeSome();
    })();
    return () => {
      isDone = true;
      return publishing;
    };
  }

  /** Changes one of the first topics, and then adds a new one. */
  changeSome(): Promise<void> {
    return this.publish([TOPICS[this.values.size % TOPICS.length], `lamp.new${this.values.size}`]);
  }
}

function toValues(events: readonly RawEvent[]): Map<string, string> {
  return new Map(events.map((event) => [event.topic, event.text()]));
}

/** Makes the next subscription of a bus wait for a change, once it has begun and before it returns an event. */
function interruptNextRead(bus: RawBus, change: () => Promise<void>): void {
  const { subscribe } = bus;
  bus.subscribe = (filters, options) => {
    bus.subscribe = subscribe;
    const events = bus.subscribe(filters, options);
    const next = events.next.bind(events);
    const changed = events.ready.then(change);
    events.next = () => changed.then(next);
    return events;
  };
}

/** Returns all events of a read, and its position after each. */
async function readWithPositions(events: RawSubscription, afterFirst: () => Promise<void>) {
  const received: RawEvent[] = [];
  const positions: (string | undefined)[] = [];
  for await (const event of events) {
    received.push(event);
    positions.push(events.position);
    if (received.length === 1) await afterFirst();
  }
  positions[positions.length - 1] = events.position;
  return { received, positions };
}

/** Tests one case with an empty store. */
type Case = (client: RawBus, publisher: Publisher) => Promise<void>;

/** Returns a case that resumes in the middle of a read of the latest events, and at its end. */
function createResumeCase(change: "at its start" | "after its first event"): Case {
  return async (client, publisher) => {
    await publisher.publish(TOPICS);
    const options = { ...REJECT_ON_LOSS, until: "now", resumable: true } as const;
    const afterFirst = change === "at its start" ? publisher.keepPublishing() : () => publisher.changeSome();
    const { received, positions } = await readWithPositions(
      client.subscribe("lamp.*", { ...options, from: "latest" }),
      afterFirst,
    );
    assert.equal(toValues(received).size, received.length, "a topic came twice");
    for (const count of [TOPICS.length / 2, TOPICS.length, received.length]) {
      const after = positions[count - 1];
      if (after === undefined && count < received.length) continue;
      assert(after !== undefined);
      const rest = await take(client.subscribe("lamp.*", { ...options, from: { after } }), Infinity);
      assert.deepEqual(toValues([...received.slice(0, count), ...rest]), publisher.values, `after ${count} events`);
    }
  };
}

/** Returns a case in which a read that ends has selected events, all of which are then replaced and removed. */
function createReplacementCase(from: "latest" | "retained"): Case {
  return async (client, publisher) => {
    const headers = from === "retained" ? { retain: "true" } : undefined;
    await publisher.replaceAll(headers);
    for (const resumable of [false, true]) {
      const options: RawSubscribeOptions = { from, until: "now", resumable, onGap() {} };
      await using events = await awaitReady(client.subscribe("lamp.*", options));
      await publisher.replaceAll(headers);
      const topics = (await take(events, Infinity)).map(({ topic }) => topic);
      assert.deepEqual(topics.sort(), TOPICS.toSorted());
    }
  };
}

/** Returns a case that checks the topics of a state when it is ready, and their values after the last change. */
function createStateCase(change: (publisher: Publisher) => Promise<void>): Case {
  return async (client, publisher) => {
    await publisher.publish(TOPICS);
    interruptNextRead(client, () => change(publisher));
    using state = wrapBus(client).state("lamp.*");
    await within(state.ready, "the state");
    assert.deepEqual(TOPICS.filter((topic) => !state.has(topic)), []);
    await publisher.publish(["lamp.end"]);
    await until("the last event", () => state.has("lamp.end"));
    assert.deepEqual(new Map(Array.from(state, ([topic, { detail }]) => [topic, `${detail}`])), publisher.values);
  };
}

const CASES: Readonly<Record<string, Case>> = {
  "no position of a read of the latest events passes a change at its start": createResumeCase("at its start"),
  "no position of a read of the latest events passes a change after its first event": createResumeCase(
    "after its first event",
  ),
  "a read of the latest events has each topic when all are replaced and removed": createReplacementCase("latest"),
  "a state has each topic when topics change while it loads": createStateCase((publisher) => publisher.changeSome()),
  "a state has each topic when all are replaced and removed while it loads": createStateCase((publisher) =>
    publisher.replaceAll()
  ),
  "a subscription from the latest events gets the first event of a topic that comes as it begins": async (
    client,
    publisher,
  ) => {
    // The event comes later in each round, so that it meets each step of the start.
    for (let round = 0; round < 10; round++) {
      await using events = client.subscribe(`round${round}.*`, { ...REJECT_ON_LOSS, from: "latest" });
      for (let count = 0; count < round; count++) await publisher.publish(["other"]);
      await publisher.publish([`round${round}.first`]);
      await events.ready;
      await publisher.publish([`round${round}.second`]);
      assert.equal((await take(events, 1))[0].topic, `round${round}.first`);
    }
  },
};

/** Tests the latest and the retained events of a backend that stores events, while they change. */
export function testLatest(backend: StoringBackend, { hasRetained = true } = {}): void {
  const cases = Object.entries(CASES);
  if (hasRetained) {
    const name = "a read of the retained events has each topic when all are replaced and removed";
    cases.push([name, createReplacementCase("retained")]);
  }
  for (const [name, run] of cases) {
    registerTest(`${backend.name}: ${name}`, async (stack) => {
      const create = await backend.start(stack);
      for (const access of Object.values(ACCESSES)) {
        await using buses = new AsyncDisposableStack();
        const store = create();
        const publisher = new Publisher(store, buses.use(store.open()));
        await run(await connectThrough(access, buses.use(store.open()), buses), publisher);
      }
    });
  }
}
