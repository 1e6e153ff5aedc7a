/** The pauses and the limits of the accept loop after an error. */
import assert from "node:assert/strict";
import { runAcceptLoop } from "../../../lib/platform/network/accept.ts";
import { realTime } from "../../../lib/platform/time/clock.ts";
import { replaceMethod } from "../../support/replace.ts";
import { skipTime } from "../../support/turns.ts";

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

/** Returns how many of some clients a listener serves, a while after it has found no free descriptor. */
async function countServed(clients: number, elapsedMs: number): Promise<number> {
  let [attempts, served] = [0, 0];
  await runAcceptLoop({
    accept() {
      if (attempts++ === 0) return Promise.reject(Object.assign(new Error("Too many open files"), { code: "EMFILE" }));
      if (attempts === 2) skipTime(elapsedMs);
      return Promise.resolve(attempts <= clients + 1 ? {} : undefined);
    },
    maxConnections: 1000,
    connections: () => served,
    evict: () => false,
    serve: () => served++,
    refuse() {},
    log() {},
  });
  return served;
}

Deno.test("a listener accepts a few clients at once when another one has freed the descriptors", async () => {
  assert.equal(await countServed(10, 0), 10);
});

Deno.test("a listener accepts all clients a second after the descriptors have run out", async () => {
  assert.equal(await countServed(500, 1001), 500);
});
