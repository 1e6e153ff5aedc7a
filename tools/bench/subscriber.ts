/** `ollie sub` as the receiving end of a measurement. */
import type { RawBus } from "../../lib/backends/mod.ts";
import { OLLIE, Running } from "../../tests/support/ollie.ts";
import { sleep } from "./interrupt.ts";
import { measureMs } from "./measure.ts";
import { fillBus, LINE, TOPIC } from "./publisher.ts";

/**
 * Starts a subscriber that prints each new event as a line of JSON. Resolves when it has caught up.
 *
 * @param bus the directory of the bus
 * @param address the bus as the subscriber reaches it
 */
export async function startSubscriber(bus: string, address = bus): Promise<Running> {
  const subscriber = new Running([...OLLIE, "sub", "-m", "--since", new Date().toISOString(), "-f", "json", address]);
  // `-v` would report the start, but it also prints each id, which takes time.
  await fillBus(bus, 1);
  await readLine(subscriber);
  return subscriber;
}

/** Publishes some events, 5 ms apart. Returns the time until a process has printed each, in milliseconds. */
export function measureDeliveries(bus: RawBus, subscriber: Running, count: number): Promise<number[]> {
  return Array.fromAsync({ length: count }, async () => {
    await sleep(5);
    return await measureMs(() => Promise.all([bus.publish(TOPIC, LINE), readLine(subscriber)]));
  });
}

/**
 * Returns the next line that a process prints.
 *
 * @throws {Error} If it exits instead.
 */
export async function readLine(subscriber: Running): Promise<string> {
  const line = await subscriber.stdout.next();
  if (line === undefined) throw new Error(`cannot receive an event: ${(await subscriber.stderr.rest()).join("\n")}`);
  return line;
}
