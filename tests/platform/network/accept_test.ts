/** The pauses of the accept loop after an error. */
import assert from "node:assert/strict";
import { runAcceptLoop } from "../../../lib/platform/network/accept.ts";
import { realTime } from "../../../lib/platform/time/clock.ts";
import { replaceMethod } from "../../support/replace.ts";

/** Returns how often the loop pauses when `accept` fails a number of times in a row. */
async function countPauses(code: string, failures: number): Promise<number> {
  let pauses = 0;
  const { setTimeout } = realTime;
  using _timers = replaceMethod(realTime, "setTimeout", (callback) => {
    pauses++;
    return setTimeout(callback, 0);
  });
  await runAcceptLoop({
    accept: () =>
      failures-- > 0 ? Promise.reject(Object.assign(new Error(code), { code })) : Promise.resolve(undefined),
    maxConnections: 1,
    connections: () => 0,
    evict: () => false,
    serve() {},
    refuse() {},
    log() {},
  });
  return pauses;
}

for (const [system, code] of [["Linux", "ENOTCONN"], ["macOS", "EINVAL"]]) {
  Deno.test(`connections that were reset do not delay the next one, as ${system} reports them`, async () => {
    assert.equal(await countPauses(code, 50), 0);
  });
}

Deno.test("a listener that fails each accept with EINVAL does not block the event loop", async () => {
  assert(await countPauses("EINVAL", 1000) > 0);
});
