/**
 * Clients of hubs that subscribe, unsubscribe and reconnect at random while events are published. Each client knows
 * which events it must receive.
 */
import assert from "node:assert/strict";
import { compileFilter, type RawBus } from "../../../lib/backends/mod.ts";
import { within } from "../../support/deadline.ts";
import { randomNumbers } from "../../support/random.ts";
import type { Heard, RawWebSocket } from "./raw_websocket.ts";

/** Every client subscribes to it, so that it hears how far the events have come. */
const TICK = "tick";

const TOPICS = [
  ...["a", "a.b", "a.c", "b.b", "a.b.c", "name:1", "name:2.b", "direct:ann", "a.[b]", "a.\\b", "é.b", "a?.b"],
  `long.${"x".repeat(195)}`,
  TICK,
];

/** Most of them overlap. */
const FILTERS = [...TOPICS.slice(0, -1), ">", "*", "a.*", "*.b", "a.>", "name:*", "*.*", "long.*", "none"];

/** Publishes numbers from 0 on, on random topics. */
export class ChurnPublisher {
  /** The topic of each number. */
  readonly topics: string[] = [];
  readonly #bus: RawBus;
  readonly #random: (limit: number) => number;

  constructor(bus: RawBus, seed: number) {
    this.#bus = bus;
    this.#random = randomNumbers(seed);
  }

  /** Publishes until a promise has settled. */
  async run(end: Promise<unknown>): Promise<void> {
    let isDone = false;
    const stop = () => isDone = true;
    end.then(stop, stop);
    while (!isDone) {
      const began = performance.now();
      await Promise.all(Array.from({ length: 20 }, (_, i) => {
        const topic = i === 0 ? TICK : TOPICS[this.#random(TOPICS.length)];
        return this.#bus.publish(topic, `${this.topics.push(topic) - 1}`);
      }));
      // On a busy machine, the clients would fall further and further behind.
      await new Promise((resolve) => setTimeout(resolve, 2 * (performance.now() - began)));
    }
  }
}

/** One client. */
export class ChurnClient {
  readonly #connect: () => Promise<RawWebSocket>;
  readonly #topics: readonly string[];
  readonly #random: (limit: number) => number;
  /**
   * For each filter, the first number that the client must receive; `Infinity` while the hub may not know the filter.
   */
  readonly #filters = new Map<string, number>();
  #last = -1;
  /** Whether the hub has reported a gap since the last event. */
  #mayMiss = false;
  /** Number of gaps that the hub has reported. */
  gaps = 0;

  /**
   * @param connect connects to a hub
   * @param topics the topic of each published number
   * @param seed The same seed repeats the random choices.
   */
  constructor(connect: () => Promise<RawWebSocket>, topics: readonly string[], seed: number) {
    this.#connect = connect;
    this.#topics = topics;
    this.#random = randomNumbers(seed);
  }

  /** Does some random steps. */
  async run(steps: number): Promise<void> {
    let socket = await this.#begin();
    for (let step = 0; step < steps; step++) {
      const filters = Array.from({ length: 1 + this.#random(3) }, () => FILTERS[this.#random(FILTERS.length)]);
      const action = this.#random(20);
      if (action === 0) {
        socket[Symbol.dispose]();
        socket = await this.#begin();
      } else if (action < 10) {
        await this.#subscribe(socket, filters);
      } else {
        await this.#unsubscribe(socket, filters);
      }
      const next = this.#topics.length + this.#random(50);
      while (this.#last < next) this.#check(await within(socket.hear(), `the number ${next}`));
    }
    socket[Symbol.dispose]();
  }

  async #begin(): Promise<RawWebSocket> {
    this.#filters.clear();
    this.#last = -1;
    this.#mayMiss = false;
    const socket = await this.#connect();
    await this.#subscribe(socket, [TICK]);
    return socket;
  }

  async #subscribe(socket: RawWebSocket, filters: readonly string[]): Promise<void> {
    const added = filters.filter((filter) => !this.#filters.has(filter));
    for (const filter of added) this.#filters.set(filter, Infinity);
    await socket.say({ type: "__subscribe", payload: { topic: filters } });
    for (const heard of await socket.settled()) this.#check(heard);
    for (const filter of added) this.#filters.set(filter, this.#topics.length);
  }

  async #unsubscribe(socket: RawWebSocket, filters: readonly string[]): Promise<void> {
    for (const filter of filters) if (this.#filters.has(filter)) this.#filters.set(filter, Infinity);
    await socket.say({ type: "__unsubscribe", payload: { topic: filters } });
    for (const heard of await socket.settled()) this.#check(heard);
    for (const filter of filters) this.#filters.delete(filter);
  }

  /** Checks that an event is wanted, and that none is missing before it. */
  #check({ type, id, payload }: Heard): void {
    if (type === "__gap") {
      this.gaps++;
      this.#mayMiss = true;
      return;
    }
    const topic = id === "" ? type : `${type}:${id}`;
    assert.equal(topic, this.#topics[payload], `${payload}`);
    assert(payload > this.#last, `${payload} came after ${this.#last}`);
    assert(this.#wanted(topic).length > 0, `${topic} came without a subscription`);
    for (let number = this.#last + 1; number < payload && !this.#mayMiss; number++) {
      const missed = this.#wanted(this.#topics[number]).filter(([, from]) => from <= number);
      assert.deepEqual(missed, [], `${number} on ${this.#topics[number]} is missing`);
    }
    this.#last = payload;
    this.#mayMiss = false;
  }

  #wanted(topic: string): [string, number][] {
    return [...this.#filters].filter(([filter]) => matches(filter, topic));
  }
}

const compiled = new Map(FILTERS.concat(TICK).map((filter) => [filter, compileFilter(filter)]));

function matches(filter: string, topic: string): boolean {
  return compiled.get(filter)?.(topic) ?? false;
}
