/**
 * Clients of a hub that stay while it restarts, as a process of their own: `returning_clients.ts URL COUNT [TOPIC]`. It
 * prints two lines: how long all took to connect, and when all had returned, in milliseconds since 1970.
 * With a TOPIC, a client has returned only when it has also received an event of that topic.
 */
import { parseHubAddress } from "../../lib/backends/hub/address.ts";
import { HubClient } from "../../lib/backends/hub/hub_client.ts";
import { createUrlTransport } from "../../lib/backends/hub/transport.ts";
import { measureMs } from "./measure.ts";

/** Maximum number of clients that connect for the first time at once. */
const CONNECT_BATCH_SIZE = 100;

/** Long times to wait for the hub, since all clients share one thread, which may read its answers late. */
const TIMING = { connectMs: 60_000, idleMs: 60_000 };

const [url, count] = [Deno.args[0], Number(Deno.args[1])];
const markerTopic = Deno.args.at(2);
const transport = createUrlTransport(parseHubAddress(url));
const everDisconnected = new Set<number>();
const disconnected = new Set<number>();

async function connect(index: number): Promise<void> {
  const received = Promise.withResolvers<void>();
  if (markerTopic === undefined) received.resolve();
  const client = new HubClient(transport, { timing: TIMING });
  const subscription = client.subscriptions.add({
    filters: markerTopic === undefined ? [`user:${index}`] : [`user:${index}`, markerTopic],
    onEvent({ topic }) {
      if (topic === markerTopic) received.resolve();
    },
    onLoss: exitWithError,
    onFailure: exitWithError,
  });
  client.observers.add({
    onDisconnect() {
      if (disconnected.has(index)) return;
      everDisconnected.add(index);
      disconnected.add(index);
      Promise.all([subscription.ready, received.promise]).then(() => onReconnected(index));
    },
  });
  await subscription.ready;
}

function exitWithError({ message }: Error): never {
  console.error(`a client did not resume: ${message}`);
  Deno.exit(1);
}

function onReconnected(index: number): void {
  disconnected.delete(index);
  if (everDisconnected.size < count || disconnected.size > 0) return;
  console.log(`${Date.now()}`);
  Deno.exit();
}

const milliseconds = await measureMs(async () => {
  for (let index = 0; index < count; index += CONNECT_BATCH_SIZE) {
    await Promise.all(
      Array.from({ length: Math.min(CONNECT_BATCH_SIZE, count - index) }, (_, i) => connect(index + i)),
    );
  }
});
console.log(`${milliseconds}`);
