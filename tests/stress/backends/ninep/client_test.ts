/** A 9P client at its limit of requests. */
import assert from "node:assert/strict";
import { NinepClient } from "../../../../lib/backends/ninep/client.ts";
import { serve } from "../../../servers/ninep/transcript.ts";

Deno.test("a client with the maximum of waiting requests can still close a file and abort a read", async () => {
  await using served = serve();
  await using client = await NinepClient.connect(`unix:${served.path}`);
  const event = await client.open("event", "read");
  const stop = new AbortController();
  const first = event.read({ signal: stop.signal }).catch((error) => error);
  let refused: Promise<unknown> | undefined;
  const waiting: Promise<unknown>[] = [];
  while (refused === undefined) {
    const reads = Array.from({ length: 1000 }, () => event.read().then(() => "read", (error) => error));
    waiting.push(...reads);
    const soon = await Promise.race([reads[999], Promise.resolve(undefined)]);
    if (soon !== undefined || waiting.length > 65_535) refused = reads[999];
  }
  assert.match(String(await refused), /too many requests: 61439 wait/);
  stop.abort("enough");
  assert.equal(await first, "enough");
  await event.close();
  assert((await Promise.all(waiting)).every((error) => error instanceof Error));
  assert.equal(served.tree.counters.subscriptions, 0);
});
