/** Which filters and topics cause the warning about ids with a dot. */
import assert from "node:assert/strict";
import { createDottedIdCheck } from "../../../lib/core/filter/dotted_ids.ts";

const CASES: [filters: string[], topic: string, advice: string | undefined][] = [
  [["order.*"], "order.placed:7", 'use "order.>" or "order.placed:*"'],
  [["a", "*.*"], "order.placed:7", 'use "*.>" or "*.placed:*"'],
  [["order.*"], "order.placed", undefined],
  [["order.>"], "order.placed:7", undefined],
  [["order.placed:*"], "order.placed:7", undefined],
  [["order.*", "order.placed:*"], "order.placed:7", undefined],
  [["order.*", "order.*.>"], "order.placed:7", undefined],
  [["*.placed:7"], "order.placed:7", undefined],
];

for (const [filters, topic, advice] of CASES) {
  Deno.test(`${topic} causes ${advice ? "one" : "no"} warning for ${filters.join(" and ")}`, () => {
    const warnings: string[] = [];
    const check = createDottedIdCheck(filters, (message) => warnings.push(message));
    check(topic);
    check(topic);
    assert.deepEqual(warnings.map((warning) => warning.split("; ")[1]), advice ? [advice] : []);
  });
}
