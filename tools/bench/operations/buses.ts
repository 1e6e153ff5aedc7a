/** The small and the large bus on which each operation runs. They differ only in their numbers. */
import type { RawBus } from "../../../lib/backends/mod.ts";
import { formatEpochMs } from "../../../lib/platform/time/clock.ts";
import { runInBatches } from "../pauses/grown_bus.ts";

/** The numbers of a bus's events, of the jobs among them, and of its schedules. */
export type BusSize = Readonly<Record<"events" | "jobs" | "schedules", number>>;

export const SIZES = {
  small: { events: 300, jobs: 200, schedules: 20 },
  large: { events: 100_000, jobs: 40_000, schedules: 10_000 },
} as const satisfies Record<string, BusSize>;

/** Number of the events that a read returns. The topic `recent` has as many, at the end of the bus. */
export const PAGE = 10;

/** The ids and times of a filled bus that the operations need. */
export interface FilledBus {
  /** The time of the first event of the topic `recent`. */
  readonly since: string;
  /** The id of a waiting job of the group `backlog`. */
  readonly jobId: string;
}

/** Publishes a type that has fallen quiet, then jobs among topics with ids, then the recent events. */
export async function fillBus(bus: RawBus, { events, jobs, schedules }: BusSize): Promise<FilledBus> {
  const quiet = (events - jobs) / 2;
  await runInBatches(quiet, (i) => bus.publish(`quiet.${i % 20}`, `${i}`));
  await runInBatches(events - quiet, (i) => {
    const isJob = i * jobs % (events - quiet) < jobs;
    return bus.publish(isJob ? `job:${i}` : `order.placed:${Math.floor(i / 3)}`, `${i}`);
  });
  const due = formatEpochMs(Date.now() + 100 * 86_400_000);
  await runInBatches(schedules, (i) => bus.publish(`remind:${i}`, "hello", { key: `reminder${i}`, due }));
  const { id: jobId } = await bus.publish("job:last", "");
  await bus.publish("color", "red", { headers: { retain: "true" } });
  const { time: since } = await bus.publish("recent", "0");
  await runInBatches(PAGE - 1, (i) => bus.publish("recent", `${i + 1}`));
  await using backlog = bus.work("backlog", "job:*");
  await backlog.ready;
  return { since, jobId };
}
