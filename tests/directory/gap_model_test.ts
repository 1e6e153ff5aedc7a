/** Compares cursors with a model while events are published, removed and read in any order. */
import { REJECT } from "../../lib/bus/subscription/subscription.ts";
import assert from "node:assert/strict";
import fc from "fast-check";
import { isNameAfter } from "../../lib/backends/directory/names/name.ts";
import { prune } from "../../lib/backends/directory/prune/prune.ts";
import { CursorFile } from "../../lib/bus/position/cursor_file.ts";
import { GapError } from "../../mod.ts";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import type { Position } from "../../lib/bus/position/position.ts";
import { within } from "../deadline.ts";
import { temporaryDirectory } from "../temporary.ts";
import { make, nameAt, namesIn } from "./bus_files.ts";

/** The cursor's window in milliseconds. Late events are dated within it. */
const WINDOW_MS = 1000;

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
      /** Published events without a delivery or gap error. */
      const owed = new Set<string>();
      const used = new Set<string>();
      /** The last event of the last gap. */
      let told: string | undefined;
      let now = 0;
      // A new cursor is not owed what was removed before it began. A subscriber that resumes is owed a gap.
      const begin = () => {
        if (!isNew) return { after: undefined, seen: [] };
        const there = namesIn(path);
        for (const name of owed) if (!there.includes(name)) owed.delete(name);
        return "start";
      };
      for (const step of steps) {
        if ("publish" in step) {
          // A late event has an earlier date, like an event of a slow writer. Any other event has the next date.
          const at = step.late ? Math.max(0, now - step.publish) : now += step.publish;
          const name = nameAt(at, step.topic);
          if (used.has(name) || (told !== undefined && !isNameAfter(name, told))) continue;
          used.add(name);
          make(path, [name]);
          if (step.topic !== "other") owed.add(name);
        } else if ("keep" in step) {
          await prune(path, step);
        } else {
          told = await read(directory.path, step.read, owed, told, begin);
        }
      }
      await read(directory.path, 100, owed, told, begin);
      assert.deepEqual([...owed], []);
    }),
    { numRuns: 60 },
  );
});

/** Reads some events with a cursor, as `ollie sub` does. Returns the last event of the last gap. */
async function read(
  directory: string,
  count: number,
  owed: Set<string>,
  told: string | undefined,
  begin: () => Position | "start",
) {
  using cursor = await CursorFile.open(`${directory}/cursor`, WINDOW_MS);
  await using bus = new DirectoryBus(`${directory}/bus`);
  const end = (await bus.publish("end", "")).id;
  await using events = bus.subscribe(["wanted.*", "end"], {
    ...REJECT,
    from: cursor.position ?? begin(),
  });
  const position = await events.ready;
  assert(position !== undefined);
  if (cursor.position === undefined) cursor.begin(position);
  for (let i = 0; i < count; i++) {
    try {
      const { value } = await within(events.next(), "the next");
      if (value === undefined || value.id === end) break;
      assert(owed.delete(value.id), `${value.id} was not expected`);
      cursor.record(value);
    } catch (error) {
      if (!(error instanceof GapError)) throw error;
      const { id } = error.until;
      const there = namesIn(`${directory}/bus`);
      const gone = [...owed].filter((name) => !there.includes(name));
      assert(gone.includes(id), `${id} still exists, or was not expected`);
      // Another gap follows if prune has kept an event between the removed ones.
      for (const name of gone) if (!isNameAfter(name, id)) owed.delete(name);
      cursor.recordGap(error.until);
      told = id;
    }
  }
  Deno.removeSync(`${directory}/bus/events/${end}`);
  return told;
}
