/** The options that select events, which all interfaces share. */
import assert from "node:assert/strict";
import { formatStart, parsePeriod } from "../../../../lib/core/bus/subscription/period.ts";

function parse(options: Record<string, string>) {
  return parsePeriod({ get: (name) => options[name], refuse: (message) => new Error(message) });
}

Deno.test("before= selects the last events before an id", () => {
  assert.deepEqual(parse({ replay: "3", before: "x" }).from, { last: 3, before: "x" });
  assert.deepEqual(formatStart({ last: 3, before: "x" }), { replay: 3, before: "x" });
});

Deno.test("before= is refused without a number of events", () => {
  assert.throws(() => parse({ before: "x" }), /before= needs replay=/);
  for (const replay of ["all", "0"]) assert.throws(() => parse({ replay, before: "x" }), /before= needs replay=/);
});

Deno.test("a request for no events leaves out before=, which a server would refuse", () => {
  assert.deepEqual(formatStart({ last: 0, before: "x" }), { replay: 0 });
});
