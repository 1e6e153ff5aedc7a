/**
 * `ollie work --drain`: finds out when a group has no work left, and how many of its jobs have died meanwhile.
 *
 * @module
 */
import type { Bus } from "../../../core/bus/bus.ts";
import { NO_WORK_GROUPS } from "../../../core/work/rules.ts";
import { BusError } from "../../../platform/errors/bus_error.ts";

/**
 * Returns the number of jobs that have died in this run, with any worker. Returns `undefined` while a job is waiting,
 * running or retrying, or the bus is unreachable.
 */
export type CountDeadJobs = () => Promise<number | undefined>;

/**
 * Begins a run. Call it before the worker joins, since a job may die at that moment. The group need not exist.
 *
 * @throws {BusError} If the bus does not list its groups.
 */
export async function beginDrain({ groups }: Bus, group: string): Promise<CountDeadJobs> {
  if (groups === undefined) throw new BusError("unsupported", `cannot use --drain: ${NO_WORK_GROUPS}`);
  const countJobs = async () => (await groups.list()).find(({ name }) => name === group)?.jobs;
  // The key includes the time, since an operator may retry a job, which then dies again.
  const listDeadJobs = async () => (await groups.jobs(group, ["dead"])).map(({ id, since }) => `${id} ${since}`);
  const alreadyDead = new Set((await countJobs())?.dead ? await listDeadJobs() : []);
  return async () => {
    try {
      const counts = await countJobs();
      if (counts === undefined || counts.waiting + counts.running + counts.retrying > 0) return undefined;
      return counts.dead && (await listDeadJobs()).filter((key) => !alreadyDead.has(key)).length;
    } catch (error) {
      if (!(error instanceof BusError)) throw error;
    }
  };
}
