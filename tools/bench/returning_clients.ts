/**
 * Clients of a hub that stay while it restarts, as a process of their own: `returning_clients.ts URL COUNT [TOPIC]`. It
 * prints two lines: how long all took to connect, and when all had returned, in milliseconds since 1970.
 * With a TOPIC, a client has returned only when it has also received an event of that topic.
 */
import { parseHubAddress } from "../../lib/backends/hub/address.ts";
import { HubClient } from "../../lib/backends/hub/hub_client.ts";
import { transportTo } from "../../lib/backends/hub/transport.ts";
import { timed } from "./measure.ts";

/** Maximum number of clients that connect for the first time at once. */
const AT_ONCE = 100;

/** Long times to wait for the hub, since all clients share one thread, which may read its answers late. */
const TIMING = { connectMs: 60_000, idleMs: 60_000 };

const [url, count] = [Deno.args[0], Number(Deno.args[1])];
const awaited = Deno.args.at(2);
const transport = transportTo(parseHubAddress(url));
const left = new Set<number>();
const away = new Set<number>();

async function connect(number: number): Promise<void> {
  const received = Promise.withResolvers<void>();
  if (awaited === undefined) received.resolve();
  const client: HubClient = new HubClient(transport, {
    event: (topic) => {
      if (topic === awaited) received.resolve();
    },
    missed: (reason) => {
      console.error(`a client did not resume: ${reason}`);
      Deno.exit(1);
    },
    ended: () => {
      if (away.has(number)) return;
      left.add(number);
      away.add(number);
      Promise.all([client.settled(), received.promise]).then(() => returned(number));
    },
  }, { timing: TIMING });
  client.add(`user:${number}`);
  if (awaited !== undefined) client.add(awaited);
  await client.settled();
}

function returned(number: number): void {
  away.delete(number);
  if (left.size < count || away.size > 0) return;
  console.log(`${Date.now()}`);
  Deno.exit();
}

const milliseconds = await timed(async () => {
  for (let number = 0; number < count; number += AT_ONCE) {
    await Promise.all(Array.from({ length: Math.min(AT_ONCE, count - number) }, (_, i) => connect(number + i)));
  }
});
console.log(`${milliseconds}`);
