/** Compares cursors with a model while events are published, removed and read in any order. */
import { DirectoryBus, prune } from "../../../lib/backends/directory/mod.ts";
import { parseNameTopic } from "../../../lib/backends/directory/name.ts";
import type { GapError } from "../../../mod.ts";
import { take } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { make, nameAt, namesIn, readStored } from "./bus_files.ts";
import assert from "node:assert/strict";
import fc from "fast-check";

type Step =
  | { readonly publish: number; readonly late: boolean; readonly topic: string }
  | { readonly keep: number; readonly keepLatest: boolean }
  | { readonly read: number };

const step: fc.Arbitrary<Step> = fc.oneof(
  fc.record({
    publish: fc.integer({ min: 1, max: 900 }),
    late: fc.boolean(),
    topic: fc.constantFrom("wanted.a", "wanted.b", "other"),
  }),
  fc.record({ keep: fc.integer({ min: 1, max: 5 }), keepLatest: fc.boolean() }),
  fc.record({ read: fc.integer({ min: 0, max: 4 }) }),
);

Deno.test("a cursor receives each event once or a gap error for it, and no other gap errors", async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 25 }), fc.boolean(), async (steps, isNew) => {
      using directory = temporaryDirectory();
      const path = `${directory.path}/bus`;
      make(path, []);
      /** Published events that were not delivered, and the removed ones among them whose topics a gap has named. */
      const owed = new Set<string>();
      const reported = new Set<string>();
      /** The last event of each gap. */
      const untils = new Set<string>();
      const used = new Set<string>();
      let now = 0;
      // A new cursor is not owed what was removed before it began. A subscriber that resumes is owed a gap.
      let hasBegun = !isNew;
      if (hasBegun) await readStored(path, { cursor: `${directory.path}/cursor` }, "wanted.*");
      const resume = (count: number) => {
        if (!hasBegun) { for (const name of owed.difference(new Set(namesIn(path)))) owed.delete(name); }
        hasBegun = true;
        return read(directory.path, count, { owed, reported, untils });
      };
      for (const step of steps) {
        if ("publish" in step) {
          // A late event has an earlier date, like an event of a slow writer. Any other event has the next date.
          const at = step.late ? Math.max(0, now - step.publish) : now += step.publish;
          const name = nameAt(at, step.topic);
          if (used.has(name)) continue;
          used.add(name);
          make(path, [name]);
          if (step.topic !== "other") owed.add(name);
        } else if ("keep" in step) {
          await prune(path, step);
        } else {
          await resume(step.read);
        }
      }
      await resume(100);
      assert.deepEqual([...owed.difference(reported)], []);
    }),
    { numRuns: 60 },
  );
});

/** Reads some events with a cursor, as `ollie sub` does. */
async function read(
  directory: string,
  count: number,
  { owed, reported, untils }: Readonly<Record<"owed" | "reported" | "untils", Set<string>>>,
): Promise<void> {
  const onGap = ({ until: { id }, topics }: GapError) => {
    const gone = owed.difference(new Set(namesIn(`${directory}/bus`)));
    assert(gone.has(id), `${id} still exists, or was not expected`);
    assert(!untils.has(id), `the gap until ${id} was reported twice`);
    untils.add(id);
    for (const name of gone) if (topics?.includes(parseNameTopic(name))) reported.add(name);
  };
  await using bus = new DirectoryBus(`${directory}/bus`);
  await using events = bus.subscribe("wanted.*", { cursor: `${directory}/cursor`, until: "now", onGap });
  await events.ready;
  for (const event of await take(events, count)) {
    assert(owed.delete(event.id), `${event.id} was not expected`);
    await event.ack();
  }
}
