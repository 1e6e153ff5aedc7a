/** Subscribers of a directory receive what a plain list says, under publishing, late files, prune and kills. */
import fc from "fast-check";
import { DirectoryBus, prune } from "../../../lib/backends/directory/mod.ts";
import type { Subscription } from "../../../mod.ts";
import { make, nameAt, namesIn } from "../../backends/directory/bus_files.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import assert from "node:assert/strict";

const FILTERS = [">", "a.x", "a.*", "b"];
const TOPICS = ["a.x", "a.y", "b"];

const step = fc.oneof(
  { weight: 4, arbitrary: fc.record({ does: fc.constant("publish"), topic: fc.constantFrom(...TOPICS) }) },
  {
    weight: 2,
    arbitrary: fc.record({ does: fc.constant("late"), topic: fc.constantFrom(...TOPICS), at: fc.nat(999) }),
  },
  { weight: 2, arbitrary: fc.record({ does: fc.constant("prune"), keep: fc.nat(5), keepLatest: fc.boolean() }) },
  // A prune that is killed between removing a file and recording that.
  { weight: 1, arbitrary: fc.record({ does: fc.constant("killed prune") }) },
  {
    weight: 4,
    arbitrary: fc.record({ does: fc.constant("read"), who: fc.nat(3), count: fc.integer({ min: 1, max: 4 }) }),
  },
  // A subscriber that is killed with an event in its hands, before it has stored its position.
  { weight: 1, arbitrary: fc.record({ does: fc.constant("killed read"), who: fc.nat(3) }) },
);

/** A subscriber that runs now and then, and what the list says of it. */
class Subscriber {
  position: string | undefined;
  /** The matching events that it has neither received nor been told of, in order of arrival. */
  owed: string[] = [];
  readonly filter: string;

  constructor(filter: string) {
    this.filter = filter;
  }

  matches(name: string): boolean {
    const topic = name.slice(name.indexOf("_") + 1);
    return this.filter === ">" || this.filter === topic || (this.filter === "a.*" && topic !== "b");
  }

  /** Reads up to `count` events with a new bus, and checks each event and gap against the list. */
  async read(path: string, count: number, isKilled = false): Promise<void> {
    const stored = new Set(namesIn(path));
    const owed = [...this.owed];
    await using bus = new DirectoryBus(path);
    const events: Subscription = bus.subscribe(this.filter, {
      from: this.position === undefined ? "start" : { after: this.position },
      until: "now",
      resumable: true,
      onGap: ({ until, topics = [] }) => {
        assert(owed.includes(until.id) && !stored.has(until.id), `a false gap up to ${until.id}`);
        const before = owed.slice(0, owed.indexOf(until.id) + 1);
        const reported = before.filter((name) => topics.includes(name.slice(name.indexOf("_") + 1)));
        for (const name of reported) {
          assert(!stored.has(name), `${name} was skipped`);
          owed.splice(owed.indexOf(name), 1);
        }
      },
    });
    await events.ready;
    for (let read = 0; read < count; read++) {
      const { value } = await events.next();
      assert.equal(value?.id, owed.find((name) => stored.has(name)));
      if (value === undefined) {
        assert.deepEqual(owed, [], "each removed event is reported");
        break;
      }
      owed.splice(owed.indexOf(value.id), 1);
    }
    if (!isKilled) [this.position, this.owed] = [events.position, owed];
  }
}

Deno.test("a subscriber that resumes receives each event in order of arrival, or a gap exactly if it was removed", async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(step, { minLength: 10, maxLength: 40 }), async (steps) => {
      using directory = temporaryDirectory();
      const { path } = directory;
      make(path, []);
      await using publisher = new DirectoryBus(path);
      const subscribers = FILTERS.map((filter) => new Subscriber(filter));
      for (const subscriber of subscribers) await subscriber.read(path, 0);
      /** The events that no reader has seen. The next one finds them together, and numbers them by name. */
      let unseen: string[] = [];
      const see = () => {
        for (const subscriber of subscribers) {
          subscriber.owed.push(...unseen.sort().filter((name) => subscriber.matches(name)));
        }
        unseen = [];
      };
      for (const [number, step] of steps.entries()) {
        if (step.does === "publish") {
          unseen.push((await publisher.publish(step.topic, "")).id);
        } else if (step.does === "late") {
          unseen.push(nameAt(100 * step.at + number, step.topic));
          make(path, unseen.slice(-1));
        } else {
          see();
          if (step.does === "prune") await prune(path, step);
          else if (step.does === "read") await subscribers[step.who].read(path, step.count);
          else if (step.does === "killed read") await subscribers[step.who].read(path, 1, true);
          else {
            await prune(path, {});
            for (const name of namesIn(path).slice(0, 2)) Deno.removeSync(`${path}/events/${name}`);
          }
        }
      }
      see();
      for (const subscriber of subscribers) await subscriber.read(path, Infinity);
    }),
    { numRuns: 40 },
  );
});
