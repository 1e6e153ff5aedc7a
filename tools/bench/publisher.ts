/** Publishers that load a directory. */
import { openRawBus } from "../../lib/backends/mod.ts";
import { OLLIE, Running } from "../../tests/support/ollie.ts";
import { sleep } from "./interrupt.ts";

/** The payload of each event: a line of 100 bytes. */
export const LINE = `${"x".repeat(99)}\n`;

/** The topic of each event. */
export const TOPIC = "color";

/** The pace of a publisher. */
export interface Bursts {
  /** Number of bursts. */
  readonly count: number;
  /** Number of events in each. */
  readonly size: number;
  /** Time between two bursts in milliseconds. */
  readonly intervalMs: number;
}

/** Publishes a number of events to a bus, as fast as it can. */
export async function fillBus(address: string, count: number, payload: string = LINE): Promise<void> {
  await using bus = await openRawBus(address);
  for (let remaining = count; remaining > 0; remaining -= 100) {
    await Promise.all(Array.from({ length: Math.min(remaining, 100) }, () => bus.publish(TOPIC, payload)));
  }
}

/** Publishes bursts through `ollie pub --lines`, which dates each event when it publishes it. */
export async function publishBursts(path: string, { count, size, intervalMs }: Bursts): Promise<void> {
  await using publisher = new Running([...OLLIE, "pub", "--lines", path, TOPIC]);
  const startedAt = performance.now();
  for (let i = 1; i <= count; i++) {
    await sleep(startedAt + i * intervalMs - performance.now());
    await publisher.write(LINE.repeat(size));
  }
  await publisher.closeInput();
  if (!(await publisher.status).success) throw new Error(`cannot publish: ${await publisher.stderr.rest()}`);
}
