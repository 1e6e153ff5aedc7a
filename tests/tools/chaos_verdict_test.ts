/** The checks of `deno task chaos` find each kind of violation. */
import assert from "node:assert/strict";
import { History } from "../../tools/chaos/clients.ts";
import { findViolations } from "../../tools/chaos/verdict.ts";

Deno.test("the verdict on a cluster reports each promise that a history breaks", () => {
  const [first, second, copy, lost] = ["a", "b", "b", "c"].map((payload, n) => ({ id: `${n + 1}-x`, payload }));
  const history = new History("client");
  history.events.push(second, first, lost);
  history.positions.push("2-x", "1-x");
  history.gaps.push("removed");
  const all = [history];
  const violations = findViolations({ stored: [first, second, copy], publishers: all, subscribers: all });
  for (const [promise, found] of Object.entries(violations)) assert.equal(found.length, 1, promise);
});
