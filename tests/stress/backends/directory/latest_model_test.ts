/**
 * Compares subscriptions with a model. They begin with the last events or at a time. Meanwhile, two processes publish,
 * events are pruned, and one of the processes is killed.
 */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { parseNameTime, parseNameTopic } from "../../../../lib/backends/store/event_name.ts";
import type { RawSubscribeOptions } from "../../../../lib/core/bus/bus.ts";
import { listNames } from "../../../backends/directory/bus_files.ts";
import { until, within } from "../../../support/deadline.ts";
import { OLLIE, Running } from "../../../support/ollie.ts";
import { pruneDirectory } from "../../../support/prune.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

type Step =
  | { readonly publish: string }
  /** The other process publishes a number of events while the next steps run. */
  | { readonly publishThere: number }
  /** It is killed in the middle of a hundred events. */
  | { readonly killAfter: number }
  | { readonly keep: number; readonly keepLatest: boolean }
  | { readonly follow: "latest" | "since"; readonly isNew: boolean }
  | { readonly ask: "latest" | "since"; readonly isNew: boolean };

const from = fc.constantFrom("latest" as const, "since" as const);
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 3, arbitrary: fc.record({ publish: fc.constantFrom("a", "b", "c.d") }) },
  { weight: 3, arbitrary: fc.record({ publishThere: fc.integer({ min: 1, max: 10 }) }) },
  { weight: 1, arbitrary: fc.record({ killAfter: fc.integer({ min: 1, max: 50 }) }) },
  { weight: 2, arbitrary: fc.record({ keep: fc.integer({ min: 1, max: 8 }), keepLatest: fc.boolean() }) },
  { weight: 2, arbitrary: fc.record({ follow: from, isNew: fc.boolean() }) },
  { weight: 3, arbitrary: fc.record({ ask: from, isNew: fc.boolean() }) },
);

/** Returns the last event of each topic, in order. */
function findLatest(names: readonly string[]): string[] {
  return [...new Map(names.map((name) => [parseNameTopic(name), name])).values()].sort();
}

/** The other process. */
class Publisher implements AsyncDisposable {
  readonly #path: string;
  #process: Running | undefined;
  #owed = 0;

  constructor(path: string) {
    this.#path = path;
  }

  async publish(count: number): Promise<void> {
    this.#process ??= new Running([...OLLIE, "pub", "--lines", "--verbose", this.#path, "there"]);
    this.#owed += count;
    await this.#process.write("x\n".repeat(count));
  }

  /** Waits until it has published all but some events. */
  async finish(but = 0): Promise<void> {
    for (; this.#owed > but; this.#owed--) assert(await this.#process?.stdout.next() !== undefined);
  }

  async kill(): Promise<void> {
    await this.#process?.[Symbol.asyncDispose]();
    this.#process = undefined;
    this.#owed = 0;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
  }
}

/** A live subscription that is read all the time. */
class Reader {
  readonly ids: string[] = [];
  gaps = 0;
  /** The events that had been published when it had begun. */
  #before: ReadonlySet<string> = new Set();
  readonly #path: string;
  readonly #from: RawSubscribeOptions["from"];

  private constructor(path: string, from: RawSubscribeOptions["from"]) {
    this.#path = path;
    this.#from = from;
  }

  static async begin(
    bus: DirectoryBus,
    { path, from, published }: {
      readonly path: string;
      readonly from: RawSubscribeOptions["from"];
      readonly published: ReadonlySet<string>;
    },
  ): Promise<Reader> {
    const reader = new Reader(path, from);
    const events = bus.subscribe(">", { from, onGap: () => reader.gaps++ });
    await within(events.ready, "the subscription");
    reader.#before = new Set([...published, ...listNames(path)]);
    reader.#read(events);
    return reader;
  }

  async #read(events: AsyncIterable<{ readonly id: string }>): Promise<void> {
    for await (const { id } of events) this.ids.push(id);
  }

  /** Waits for all that it must receive. */
  async check(published: ReadonlySet<string>): Promise<void> {
    const there = listNames(this.#path);
    const isOwed = (name: string) =>
      this.#from === "latest"
        ? !this.#before.has(name)
        : typeof this.#from === "object" && "since" in this.#from && parseNameTime(name) >= this.#from.since;
    const stored = this.#from === "latest" ? findLatest(there) : [];
    const owed = new Set([...there.filter(isOwed), ...stored]);
    await until(`the rest of ${[...owed]}`, () => owed.difference(new Set(this.ids)).size === 0);
    assert.equal(new Set(this.ids).size, this.ids.length, "an event came twice");
    const missed = [...published].filter((name) => !this.#before.has(name) && !this.ids.includes(name));
    if (missed.length > 0) await until(`a gap for ${missed}`, () => this.gaps > 0);
  }
}

Deno.test("subscriptions that begin with the last events or at a time neither miss nor repeat an event", async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(step, { minLength: 5, maxLength: 25 }), async (steps) => {
      using directory = temporaryDirectory();
      const path = `${directory.path}/bus`;
      await using running = new DirectoryBus(path);
      await using there = new Publisher(path);
      const published = new Set([(await running.publish("a", "")).id]);
      const first = await Reader.begin(running, { path, from: { since: "2000-01-01T00:00Z" }, published });
      const readers = [first];
      const buses: DirectoryBus[] = [];
      const busFor = (isNew: boolean) => {
        if (isNew) buses.push(new DirectoryBus(path));
        return isNew ? buses[buses.length - 1] : running;
      };
      const settle = async () => {
        await there.finish();
        const names = listNames(path);
        for (const name of names) published.add(name);
        await until("the live events", () => names.every((name) => first.ids.includes(name)));
        return names;
      };
      const since = () => ({ since: parseNameTime(listNames(path).at(-3) ?? "") || "2000-01-01T00:00:00.000000000Z" });

      for (const step of steps) {
        if ("publish" in step) {
          published.add((await running.publish(step.publish, "")).id);
        } else if ("publishThere" in step) {
          await there.publish(step.publishThere);
        } else if ("killAfter" in step) {
          await there.finish();
          await there.publish(100);
          await there.finish(100 - step.killAfter);
          await there.kill();
        } else if ("keep" in step) {
          await pruneDirectory(path, step);
        } else if ("follow" in step) {
          const from = step.follow === "latest" ? "latest" : since();
          readers.push(await Reader.begin(busFor(step.isNew), { path, from, published }));
        } else {
          const names = await settle();
          const from = step.ask === "latest" ? "latest" : since();
          const expected = from === "latest"
            ? findLatest(names)
            : names.filter((name) => parseNameTime(name) >= from.since);
          const events = busFor(step.isNew).subscribe(">", { from, until: "now" });
          const ids = (await within(Array.fromAsync(events), "the end")).map(({ id }) => id);
          assert.deepEqual(ids, expected);
        }
      }
      await settle();
      for (const reader of readers) await reader.check(published);
      for (const bus of buses) await bus.close();
    }),
    { numRuns: 15, endOnFailure: true },
  );
});
