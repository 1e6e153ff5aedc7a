/** Publishes and removes events at random during the pauses of long searches, and checks what those deliver. */
import assert from "node:assert/strict";
import type { RawBus, RawSubscribeOptions } from "../../../lib/backends/mod.ts";
import type { BatchEvent } from "../../../lib/core/bus/bus.ts";
import { Account, Client, runFor, runForAll } from "../../../lib/platform/async/fair_share.ts";
import type { GapError, PruneOptions } from "../../../mod.ts";
import { within } from "../../support/deadline.ts";
import { randomNumbers } from "../../support/random.ts";

/** The reads. With the prefix `a`, the lookup of names ends first. With `b`, the search among the rows does. */
const READS = ([{ since: "2021-01-01T00:00:00Z" }, "latest", "retained"] as const).flatMap((from) =>
  [true, false].flatMap((resumable) =>
    [true, false].flatMap((isLive) => ["a", "b"].map((prefix) => ({ from, resumable, isLive, prefix })))
  )
);
const CHANGES_PER_READ = 4;

/** Number of turns after which a subscription knows the end of the stored events, and searches. */
const TURNS_BEFORE_SEARCH = 5;

const RETAINED = { headers: { retain: "true" } };

type Prune = (options: PruneOptions) => Promise<unknown>;

/** An account that sits out while a function changes the bus. */
class InterruptedAccount extends Account {
  /** Number of the turns before the next change. */
  turnsLeft = TURNS_BEFORE_SEARCH;
  readonly #change: () => Promise<void>;

  constructor(change: () => Promise<void>) {
    super(0.5);
    this.#change = change;
  }

  override get debtMs(): number {
    return this.turnsLeft-- === 0 ? 1 : 0;
  }

  override sitOut(): Promise<void> {
    return runForAll(this.#change);
  }
}

/** The topics of one read. The payload of each of their events is its number. */
class Topics {
  readonly names: readonly string[];
  readonly filters: readonly string[];
  /** The topic of each event. */
  readonly events: string[] = [];

  constructor(prefix: string, read: number) {
    this.names = [1, 4, 9].map((place) => `${prefix}.${place}.read${read}`);
    // The second filter keeps SQLite from ruling the other names out quickly.
    this.filters = [`${prefix}.*.read${read}`, `${prefix}.*`];
  }

  createEvent(topic: string): BatchEvent {
    return { topic, payload: `${this.events.push(topic) - 1}`, options: RETAINED };
  }
}

/** Publishes three events on each topic of the reads, between thousands of other topics. */
async function fill(bus: RawBus, prune: Prune, reads: readonly Topics[]): Promise<void> {
  const publishOthers = (length: number, toTopic: (n: number) => string, options = {}) =>
    bus.publishBatch(Array.from({ length }, (_, n) => ({ topic: toTopic(n), payload: "x", options })));
  await publishOthers(3000, (n) => `b.${n}.emptied`);
  await prune({ keep: 0 });
  for (let round = 0; round < 3; round++) {
    await bus.publishBatch(reads.flatMap((topics) => topics.names.map((name) => topics.createEvent(name))));
    await publishOthers(800, (n) => `a.${round * 700 + n % 700}.other`, RETAINED);
  }
}

/** Reads while events are published and removed at random. A live read ends with the last of those events. */
async function readInterrupted(bus: RawBus, prune: Prune, topics: Topics, options: RawSubscribeOptions, seed: number) {
  const random = randomNumbers(seed);
  const end = topics.events.length + CHANGES_PER_READ;
  const received: number[] = [];
  const [gaps, pruned] = [new Set<string>(), new Set<string>()];
  const account: InterruptedAccount = new InterruptedAccount(async () => {
    const { topic, payload } = topics.createEvent(topics.names[random(topics.names.length)]);
    const isLate = typeof options.from === "object" && topics.events.length < end && random(2) === 0;
    await bus.publish(topic, payload, { ...RETAINED, time: isLate ? "2022-01-01T00:00:00Z" : undefined });
    if (random(4) > 0) await prune({ filter: [...pruned.add(topic)], keepPerTopic: 1 + random(2) });
    if (topics.events.length < end) account.turnsLeft = random(3);
  });
  const onGap = (gap: GapError) => gap.topics?.forEach((topic) => gaps.add(topic));
  await runFor(new Client(account), async () => {
    for await (const event of bus.subscribe(topics.filters, { ...options, onGap })) {
      received.push(Number(event.text()));
      if (options.until === undefined && received.at(-1) === end - 1) break;
    }
  });
  assert.equal(topics.events.length, end, "the search had too few pauses");
  assert(gaps.isSubsetOf(pruned), "a topic without a removal had a gap");
  return { received, gaps };
}

/**
 * Checks that each kind of read delivers each event, its replacement, or a gap. It needs an empty bus, and a stepped
 * clock that leaves each turn a few steps.
 */
export async function checkPausedSearches(bus: RawBus, prune: Prune, seed: number): Promise<void> {
  const reads = READS.map(({ prefix }, read) => new Topics(prefix, read));
  await fill(bus, prune, reads);
  for (const [read, { from, resumable, isLive }] of READS.entries()) {
    const topics = reads[read];
    const before = topics.events.length;
    const options = { from, resumable, until: isLive ? undefined : "now" } as const;
    const { received, gaps } = await within(
      readInterrupted(bus, prune, topics, options, seed * 100 + read),
      "the read",
    );
    const storedEvents = bus.subscribe(topics.names, { from: "start", until: "now" });
    const stored = await Array.fromAsync(storedEvents, (event) => Number(event.text()));

    const context = JSON.stringify({ seed, ...READS[read], received, stored, gaps: [...gaps] });
    const first = typeof from === "object" ? 0 : before - topics.names.length;
    assert(new Set(received).size === received.length && received.every((number) => number >= first), context);
    for (let number = first; number < (isLive ? topics.events.length : before); number++) {
      const topic = topics.events[number];
      const isReplaced = typeof from === "string" && received.some((n) => n > number && topics.events[n] === topic);
      // A subscriber without a position begins with the first event that still exists.
      const isBeforeStart = typeof from === "object" && !resumable && number < received[0];
      const isExcused = !stored.includes(number) && (gaps.has(topic) || isReplaced || isBeforeStart);
      assert(received.includes(number) || isExcused, context);
    }
  }
}
