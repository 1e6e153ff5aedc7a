/** The order of the events that a follower holds back. */
import assert from "node:assert/strict";
import fc from "fast-check";
import { HeldEvents } from "../../../../lib/backends/directory/follow/held_events.ts";
import { nameAt } from "../bus_files.ts";

Deno.test("property: held events are in order after any additions and removals", () => {
  const step = fc.tuple(fc.constantFrom("add", "delete", "ask"), fc.nat(12).map((time) => nameAt(time)));
  fc.assert(fc.property(fc.array(step, { minLength: 40 }), (steps) => {
    const held = new HeldEvents(() => {});
    const names = new Set<string>();
    for (const [action, name] of steps) {
      if (action === "ask") {
        assert.deepEqual(held.namesBefore(name), [...names].sort().filter((other) => other < name));
      } else {
        held[action](name, { isWatched: true, since: 0 });
        names[action](name);
      }
    }
    assert.deepEqual(held.names(), [...names].sort());
  }));
});
