/** The pacing of large reads. */
import assert from "node:assert/strict";
import { LargeReads } from "../../../lib/platform/async/semaphore.ts";

Deno.test("a large read does not run if its client has left while it waited", async () => {
  const reads = new LargeReads();
  const answer = Promise.withResolvers<number>();
  const earlier = Array.from({ length: 20 }, () => reads.run(() => answer.promise, Number));
  const client = new AbortController();
  const read = reads.run(() => assert.fail("the read has run"), Number, client.signal);
  client.abort();
  answer.resolve(0);
  await assert.rejects(read, { name: "AbortError" });
  await Promise.all(earlier);
});
