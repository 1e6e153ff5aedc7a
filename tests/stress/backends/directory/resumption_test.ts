/** Subscriptions resume after generated arrivals, reads and restarts. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { Arriving, Client } from "../../../backends/directory/arrivals.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const AGES = fc.oneof(fc.constant(0), fc.integer({ min: 1, max: 3000 }), fc.integer({ min: 3000, max: 100_000_000 }));

type Step = { readonly ages: readonly number[] } | { readonly read: number } | { readonly restart: true };

const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 3, arbitrary: fc.record({ ages: fc.array(AGES, { maxLength: 5 }) }) },
  { weight: 3, arbitrary: fc.record({ read: fc.integer({ min: 0, max: 4 }) }) },
  { weight: 1, arbitrary: fc.constant({ restart: true } as const) },
);

Deno.test("a subscription that resumes delivers each event once when names are old and servers restart", async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 20 }), async (steps) => {
      using directory = temporaryDirectory();
      const arriving = new Arriving(directory.path);
      const client = new Client();
      let bus = new DirectoryBus(directory.path);
      try {
        // A hub follows its bus for as long as it runs.
        let standing = bus.subscribe([]);
        let unread = 0;
        for (const step of steps) {
          if ("ages" in step) {
            for (const age of step.ages) arriving.arrive(age);
            unread += step.ages.length;
          } else if ("read" in step) {
            const count = Math.min(step.read, unread);
            await client.read(bus, count);
            unread -= count;
          } else {
            await bus[Symbol.asyncDispose]();
            bus = new DirectoryBus(directory.path);
            standing = bus.subscribe([]);
            await standing.ready;
          }
        }
        arriving.arrive(0, "end");
        await client.read(bus, "end");
        assert.deepEqual(client.received.toSorted(), arriving.names.toSorted());
      } finally {
        await bus[Symbol.asyncDispose]();
      }
    }),
    { numRuns: 40 },
  );
});
