/**
 * The model of durability, for each local store. Two handles publish random events at once, and retry them, while
 * commits and syncs fail.
 *
 * 1. At an acknowledgement, the event is synced if that call asked for it, also if an earlier call has stored it.
 * 2. All acknowledgements of an event have the same id.
 * 3. An acknowledged event is stored exactly once, also if earlier attempts have failed.
 * 4. A call fails only while the disk does.
 */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import * as fc from "fast-check";
import type { RawBus, RawPublishOptions } from "../../../lib/backends/mod.ts";
import { chooseRuns } from "../../../lib/conformance/model/property.ts";
import type { Published } from "../../../lib/core/bus/bus.ts";
import { hasCode } from "../../../lib/platform/runtime/errors.ts";
import { toCopy } from "../../support/copies.ts";
import { until } from "../../support/deadline.ts";
import { randomNumbers } from "../../support/random.ts";
import { storedTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { type Fault, WatchedDisk } from "./watched_disk.ts";

/** A store that the model runs on. */
export interface ModelledStore {
  /** The faults that the store can meet. */
  readonly faults: readonly Fault[];
  open(path: string): RawBus;
  /** Whether the event with an id would survive a power cut. */
  isSynced(disk: WatchedDisk, path: string, id: string): boolean;
  /** Whether the key or the producer of an event would survive a power cut. */
  isReceiptSynced(disk: WatchedDisk, id: string): boolean;
}

/** The kinds of events, with whether the store recognizes a repeat. */
const IS_REPEATABLE = {
  "plain": false,
  "with a key": true,
  "of a producer": true,
  "of a producer, with a key": true,
  "copied": true,
  "delayed": false,
  "delayed, of a producer": true,
} as const;

type Kind = keyof typeof IS_REPEATABLE;

// The keys of a constant are known.
const KINDS = Object.keys(IS_REPEATABLE) as Kind[];

/** Time for which an event is delayed, in milliseconds. On a slow machine it is overdue, and the rules are the same. */
const DELAY_MS = 10;

/** An attempt to publish. With `repeats`, it takes one of the last events that may be sent again, if there is one. */
const ATTEMPT = fc.record({
  kind: fc.constantFrom(...KINDS),
  hasHeaders: fc.boolean(),
  sync: fc.boolean(),
  repeats: fc.option(fc.nat(3), { freq: 2, nil: undefined }),
});

/** A call of one handle, after some turns of the event loop. Several attempts form a batch. */
const CALL = fc.record({
  handle: fc.nat(1),
  turns: fc.nat(2),
  action: fc.oneof(
    { weight: 5, arbitrary: fc.array(ATTEMPT, { minLength: 1, maxLength: 3 }) },
    { weight: 1, arbitrary: fc.constant("publish due" as const) },
  ),
});

/** Calls that run at once. */
function generateRound(faults: readonly Fault[]) {
  return fc.record({
    calls: fc.array(CALL, { minLength: 1, maxLength: 5 }),
    fault: fc.option(fc.constantFrom(...faults), { freq: 2, nil: undefined }),
    failures: fc.array(fc.boolean(), { minLength: 1, maxLength: 4 }),
  });
}

type Generated<Arbitrary> = Arbitrary extends fc.Arbitrary<infer Value> ? Value : never;
type Attempt = Generated<typeof ATTEMPT>;
type Round = Generated<ReturnType<typeof generateRound>>;

/** An event, as its publisher knows it. */
interface ModelEvent {
  readonly payload: string;
  readonly kind: Kind;
  readonly options: RawPublishOptions;
  /** Whether an attempt is running, or has ended with an unknown outcome. */
  mayBeStored: boolean;
  /** The id in its first acknowledgement. */
  id?: string;
}

/** One bus with its publishers. */
class History implements AsyncDisposable {
  readonly #directory = temporaryDirectory();
  readonly #path = `${this.#directory.path}/bus`;
  readonly #store: ModelledStore;
  readonly #disk: WatchedDisk;
  readonly #handles: readonly RawBus[];
  readonly #events: ModelEvent[] = [];
  #mayFail = false;

  constructor(store: ModelledStore, disk: WatchedDisk) {
    this.#store = store;
    this.#disk = disk;
    this.#handles = [store.open(this.#path), store.open(this.#path)];
  }

  async runRound({ calls, fault, failures }: Round): Promise<void> {
    // A failed sync stops a database until all have closed it. A second handle would wait for that for seconds.
    const stopsDatabase = fault === "lost sync" || fault === "recovered sync";
    if (stopsDatabase) await this.#handles[1].close();
    if (fault !== undefined) this.#disk.plan(fault, failures);
    this.#mayFail = fault !== undefined && fault !== "locked";
    const results = await Promise.allSettled(calls.map(async ({ handle, turns, action }) => {
      for (let turn = 0; turn < turns; turn++) await setImmediate();
      const bus = this.#handles[stopsDatabase ? 0 : handle];
      if (action === "publish due") await this.#publishDue(bus);
      else await this.#publish(bus, action.map((attempt) => [this.#chooseEvent(attempt), attempt.sync]));
    }));
    this.#disk.repair();
    this.#mayFail = false;
    for (const result of results) if (result.status === "rejected") throw result.reason;
    if (stopsDatabase) await this.#handles[0].close();
  }

  /** Repeats each event on both handles, publishes the delayed ones, and compares the bus with the model. */
  async finish(): Promise<void> {
    for (const bus of this.#handles) {
      await this.#publish(bus, this.#listRepeatableEvents().map((event) => [event, true]));
    }
    const [bus] = this.#handles;
    await until("the delayed events", async () => {
      await this.#publishDue(bus);
      return (await bus.later?.list())?.length === 0;
    });
    const stored = await storedTexts(bus);
    const expected = this.#events.filter(({ id, payload }) => id !== undefined || stored.includes(payload));
    assert.deepEqual(stored, expected.map(({ payload }) => payload).sort());
  }

  /** Lists the events that another attempt cannot store twice. */
  #listRepeatableEvents(): ModelEvent[] {
    return this.#events.filter(({ kind, mayBeStored, id }) => {
      if (id !== undefined) return IS_REPEATABLE[kind];
      // Copies arrive at least once. If a directory fails to finish the first attempt, it stores the next one, too.
      if (kind === "copied" && this.#mayFail) return !mayBeStored;
      return IS_REPEATABLE[kind] || !mayBeStored;
    });
  }

  #chooseEvent({ kind, hasHeaders, repeats }: Attempt): ModelEvent {
    const earlier = repeats === undefined ? undefined : this.#listRepeatableEvents().at(-1 - repeats);
    const event = earlier ?? this.#createEvent(kind, hasHeaders);
    event.mayBeStored = true;
    return event;
  }

  #createEvent(kind: Kind, hasHeaders: boolean): ModelEvent {
    const number = this.#events.length;
    const payload = `event ${number}, ${kind}`;
    const producerId = `producer ${Number(hasHeaders)}`;
    const sequence = this.#events.filter(({ options }) => options.producer?.id === producerId).length;
    const headers = hasHeaders ? { number: `${number}` } : undefined;
    const options: RawPublishOptions = {
      ...headers && { headers },
      ...kind.includes("key") && { key: payload },
      ...kind.includes("producer") && { producer: { id: producerId, sequence, oldest: 0 } },
      ...kind.includes("delayed") && { due: new Date(Date.now() + DELAY_MS).toISOString() },
      ...kind === "copied" && toCopy({ time: `2020-01-01T00:0${number % 3}:00.000000000Z`, headers }, `${number}`),
    };
    const event = { payload, kind, options, mayBeStored: false };
    this.#events.push(event);
    return event;
  }

  async #publish(bus: RawBus, attempts: readonly (readonly [event: ModelEvent, sync: boolean])[]): Promise<void> {
    const batch = attempts.map(([{ payload, options }, sync]) => ({
      topic: "a",
      payload,
      options: { ...options, sync },
    }));
    const results = batch.length === 1
      ? [await bus.publish("a", batch[0].payload, batch[0].options).catch((error: Error) => error)]
      : await bus.publishBatch(batch);
    for (const [at, [event, sync]] of attempts.entries()) {
      const result = results[at];
      if (result instanceof Error) {
        if (!this.#mayFail) throw result;
        event.mayBeStored = hasCode(result, "unknown-outcome");
      } else {
        assert.equal(result.id, event.id ??= result.id, `${event.payload} has two ids`);
        if (sync) this.#assertSynced(event, result);
      }
    }
  }

  #assertSynced({ payload, options }: ModelEvent, { id }: Published): void {
    const [store, disk] = [this.#store, this.#disk];
    const hasReceipt = options.producer !== undefined || options.key !== undefined;
    if (hasReceipt) assert(store.isReceiptSynced(disk, id), `the receipt of ${payload} is not synced`);
    // A schedule that has been published since has only its receipt left.
    if (options.due !== undefined && (hasReceipt || disk.hasSyncedRow(payload))) return;
    assert(store.isSynced(disk, this.#path, id), `${payload} is not synced`);
  }

  async #publishDue(bus: RawBus): Promise<void> {
    const ids = await bus.later?.publishDue?.().catch((error) => this.#mayFail ? [] : Promise.reject(error));
    assert(ids !== undefined);
    for (const id of ids) assert(this.#store.isSynced(this.#disk, this.#path, id), `the due event ${id} is not synced`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    using _directory = this.#directory;
    for (const bus of this.#handles) await bus.close();
  }
}

/** Runs random histories on a store. `OLLIE_MODEL_RUNS` runs other ones. A failure has the seed, and the rounds. */
export async function checkDurability(store: ModelledStore, histories: number): Promise<void> {
  const generatedRounds = fc.array(generateRound(store.faults), { minLength: 20, maxLength: 20 });
  const property = fc.asyncProperty(
    fc.noBias(generatedRounds),
    fc.integer({ min: 1, max: 1e9 }),
    async (rounds, seed) => {
      const random = randomNumbers(seed);
      using disk = new WatchedDisk(() => random(4));
      await using history = new History(store, disk);
      for (const round of rounds) await history.runRound(round);
      await history.finish();
    },
  );
  // To shrink a history would take minutes.
  await fc.assert(property, { ...chooseRuns(histories, 1), endOnFailure: true });
}
