/** Prune against a reference: random rules with overlapping filters, on late, retained, expiring and future events. */
import assert from "node:assert/strict";
import type { RawBus } from "../../../lib/backends/mod.ts";
import type { PruneLimits } from "../../../mod.ts";
import { randomNumbers } from "../../support/random.ts";
import { replaceMethod } from "../../support/replace.ts";
import { chooseCases } from "../../support/slow_cases.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { type ModelEvent, type ModelRule, ReferencePrune, sortByDate, sumSizes } from "./prune_reference.ts";
import { importWithSizes } from "./sizes.ts";

// Needs its own isolate, since the sizes and the date stay replaced.
const { DirectoryBus, SqliteBus } = await importWithSizes(async () => {
  // A bus loads this module only when it prunes.
  await import("../../../lib/backends/store/retention/pruning.ts");
  return await import("../../../lib/backends/mod.ts");
}, {
  PRUNE_BATCH_SIZE: 5,
  KEYS_PER_STEP: 3,
  CHUNK_SIZE: 8,
});

const SEED = 7;
const HOUR_MS = 3_600_000;
const TOPICS = ["a.x", "a.y", "a.z", "b.x", "b.y", "b.z", "c"];

/** The filters overlap, but each has a topic that the earlier ones lack. */
const FILTERS: readonly ModelRule[] = [
  { filter: "a.x", pattern: /^a\.x$/ },
  { filter: ["a.y", "c"], pattern: /^(a\.y|c)$/ },
  { filter: "*.x", pattern: /\.x$/ },
  { filter: "a.*", pattern: /^a\./ },
  { pattern: /./ },
];

/** A single limit for all topics takes shortcuts that random rules seldom reach. */
const SINGLE_LIMITS: readonly PruneLimits[] = [
  { keep: 9 },
  { keep: 9, keepLatest: true },
  { maxBytesPerTopic: 500, keepLatest: true },
  { olderThanMs: HOUR_MS },
];

/** The time of the model. It stays long before the real one, at which the files of a directory arrive. */
let now = Date.UTC(2020, 0);
Date.now = () => now;

/** Publishes an event with a date of its own, while the clock shows some time. Returns its id. */
async function publishAt(
  bus: RawBus,
  time: number,
  { topic, payload, date, headers }: { topic: string; payload: string; date: number; headers?: Record<string, string> },
): Promise<string> {
  using _clock = replaceMethod(Date, "now", () => time);
  return (await bus.publish(topic, payload, { time: new Date(date).toISOString(), headers })).id;
}

/** A bus, and the events that it should have. */
class Model {
  readonly #bus: RawBus;
  readonly #path: string;
  readonly #random: (limit: number) => number;
  #stored: readonly ModelEvent[] = [];
  #published = 0;

  constructor(bus: RawBus, path: string, seed: number) {
    this.#bus = bus;
    this.#path = path;
    this.#random = randomNumbers(seed);
  }

  /** Publishes some events, a few minutes apart. */
  async publish(count: number, mayBeAhead: boolean): Promise<void> {
    const added: ModelEvent[] = [];
    for (; added.length < count; now += HOUR_MS / 10) added.push(await this.#publishEvent(mayBeAhead));
    // The events that one listing of a directory finds arrive by date.
    this.#stored = [...this.#stored, ...this.#bus instanceof DirectoryBus ? sortByDate(added) : added];
  }

  async #publishEvent(mayBeAhead: boolean): Promise<ModelEvent> {
    const [random, number] = [this.#random, ++this.#published];
    const [isAhead, isRetained] = [mayBeAhead && random(6) === 0, random(5) === 0];
    const topic = isAhead ? `${"ab"[random(2)]}.ahead${number}` : TOPICS[random(TOPICS.length)];
    const date = now - number + (isAhead ? 1000 + random(9) : -random(2) * random(4)) * HOUR_MS;
    // Either this machine's clock was wrong, or that of the bus from which the event is copied.
    const writtenAt = isAhead && random(2) === 0 ? date : now;
    const expires = !isRetained && random(4) === 0;
    const ttlMs = isAhead ? 0 : now + HOUR_MS / 4 - date;
    const headers = { ...isRetained && !isAhead && { retain: "true" }, ...expires && { "ttl-ms": `${ttlMs}` } };
    const payload = "x".repeat(1 + random(500));
    const id = await publishAt(this.#bus, writtenAt, { topic, payload, date, headers });

    const isFile = this.#bus instanceof DirectoryBus;
    if (isFile) Deno.utimeSync(`${this.#path}/events/${id}`, writtenAt / 1000, writtenAt / 1000);
    const metadata = Object.keys(headers).length > 0 ? JSON.stringify({ headers }) : "";
    return {
      id,
      topic,
      date,
      writtenAt,
      arrivedAt: isFile ? Infinity : writtenAt,
      expiresAt: expires ? ttlMs && date + ttlMs : Infinity,
      size: 256 + `${topic}${payload}${metadata}`.length,
      isRetained: "retain" in headers,
    };
  }

  /** Prunes the bus. The sizes of the events differ, so the bytes of a dry run show which it has chosen. */
  async prune(rules: readonly ModelRule[], { dryRun = false } = {}): Promise<void> {
    const reference = new ReferencePrune(this.#stored, now);
    reference.removeExpired();
    reference.applyRules(rules);
    if (!dryRun) reference.removeExpired();
    const removed = this.#stored.filter((event) => !reference.stored.includes(event));

    const policy = { rules: rules.map(({ pattern: _, ...rule }) => rule) };
    const { events, bytes, retained, latest } = await this.#bus.prune?.({ ...policy, dryRun }) ?? assert.fail();
    const actual = { policy, events, bytes, retained, latest };
    assert.deepEqual(actual, { policy, events: removed.length, bytes: sumSizes(removed), ...reference.spared });
    if (dryRun) return;
    this.#stored = reference.stored;
    const ids = await Array.fromAsync(this.#bus.subscribe(">", { from: "start", until: "now" }), ({ id }) => id);
    assert.deepEqual(ids.sort(), this.#stored.filter(({ expiresAt }) => expiresAt > now).map(({ id }) => id).sort());
  }

  /** Returns some of the filters, with random limits. */
  chooseRules(): ModelRule[] {
    const density = this.#random(4);
    return FILTERS.filter(({ filter }) => this.#random(5) < (filter ? density : 4))
      .map((rule) => ({ ...rule, ...this.#chooseLimits() }));
  }

  #chooseLimits(): PruneLimits {
    const random = this.#random;
    const sometimes = (value: number) => random(2) === 0 ? value : undefined;
    const limits = random(3) === 0
      ? { keepPerTopic: sometimes(random(4)), maxBytesPerTopic: sometimes(random(2000)) }
      : { keep: sometimes(random(4) * random(7)), maxBytes: sometimes(random(4) * random(4000)) };
    return { ...limits, olderThanMs: sometimes((1 + random(4)) * HOUR_MS), keepLatest: random(3) === 0 };
  }
}

// Both stores choose their events with the same code, and a directory takes longer.
const RUNS = chooseCases({
  quick: [["a SQLite bus", SqliteBus, 4]],
  slow: [["a directory", DirectoryBus, 2], ["a SQLite bus", SqliteBus, 10]],
});

for (const [store, StoreBus, rounds] of RUNS) {
  Deno.test(`prune removes the same events from ${store} as the reference, with the seed ${SEED}`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/bus`;
    await using bus = new StoreBus(path, { sync: false });
    const model = new Model(bus, path, SEED);
    for (let round = 0; round < rounds; round++) {
      // An event that is dated in the future turns off several shortcuts.
      await model.publish(20, round >= rounds / 2);
      // Only a dry run still sees the expired events, whose age can make it count some that are dated in the future.
      for (let run = 0; run < 6; run++) {
        await model.prune(model.chooseRules().map((rule) => ({ ...rule, olderThanMs: undefined })), { dryRun: true });
      }
      await model.prune([]);
      for (const limits of SINGLE_LIMITS) await model.prune([{ ...limits, pattern: /./ }], { dryRun: true });
      for (let run = 0; run < 14; run++) await model.prune(model.chooseRules(), { dryRun: true });
      await model.prune(model.chooseRules());
    }
  });
}

Deno.test("a limit of age spares only the latest of a topic's events that are dated in the future", async () => {
  for (const wasClockWrong of [false, true]) {
    using directory = temporaryDirectory();
    await using bus = new SqliteBus(`${directory.path}/bus`, { sync: false });
    for (const [at, payload] of ["old", "new"].entries()) {
      const date = now + (1000 + at) * HOUR_MS;
      await publishAt(bus, wasClockWrong ? date : now, { topic: "a", payload, date });
    }
    // Then only a later arrival shows their age.
    if (wasClockWrong) await publishAt(bus, now, { topic: "b", payload: "", date: now });
    now += 2 * HOUR_MS;
    await bus.prune({ olderThanMs: HOUR_MS, keepLatest: true });
    const events = bus.subscribe("a", { from: "start", until: "now" });
    assert.deepEqual(await Array.fromAsync(events, (event) => event.text()), ["new"]);
  }
});

Deno.test("an event dated in the future is too old when any later arrival is, whatever their dates", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`, { sync: false });
  await publishAt(bus, now, { topic: "before", payload: "", date: now });
  await publishAt(bus, now + 1000 * HOUR_MS, { topic: "ahead", payload: "", date: now + 1000 * HOUR_MS });
  await publishAt(bus, now, { topic: "after", payload: "", date: now - HOUR_MS });
  now += 2 * HOUR_MS;
  assert.equal((await bus.prune({ olderThanMs: HOUR_MS })).events, 3);
});

Deno.test("an event dated in the future stays when an old file is copied into its directory after it", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  for (const [topic, date, writtenAt] of [["ahead", now + 1000 * HOUR_MS, now], ["old", 1000, 1000]] as const) {
    const id = await publishAt(bus, now, { topic, payload: "", date });
    Deno.utimeSync(`${directory.path}/events/${id}`, writtenAt / 1000, writtenAt / 1000);
    await bus.prune({ olderThanMs: HOUR_MS });
  }
  assert.deepEqual((await bus.summary()).map(({ topic }) => topic), ["ahead"]);
  now += 2 * HOUR_MS;
  assert.equal((await bus.prune({ olderThanMs: HOUR_MS })).events, 1, "until its own write is too old");
});
