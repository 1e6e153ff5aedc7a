/**
 * `ollie work --drain`: finds out when a group has no work left, and how many of its jobs have died meanwhile.
 *
 * @module
 */
import type { Bus } from "../../../bus/bus.ts";
import { BusError, NO_WORK_GROUPS } from "../../../bus/errors.ts";
import type { WorkGroups } from "../../../bus/work.ts";

/** A run that ends when its group has no work left. */
export class Drain {
  readonly #groups: WorkGroups;
  readonly #group: string;
  #earlier: ReadonlySet<string> = new Set();

  private constructor(groups: WorkGroups, group: string) {
    this.#groups = groups;
    this.#group = group;
  }

  /**
   * Begins a run. Call it before the worker joins, since a job may die at that moment.
   *
   * @param bus the bus
   * @param group name of the group, which need not exist
   * @throws {BusError} If the bus does not list its groups.
   */
  static async begin({ groups }: Bus, group: string): Promise<Drain> {
    if (groups === undefined) {
      throw new BusError(`cannot use --drain: ${NO_WORK_GROUPS}`);
    }
    const drain = new Drain(groups, group);
    drain.#earlier = new Set(await drain.#deaths(await drain.#counts()));
    return drain;
  }

  /**
   * Returns the number of jobs that have died in this run, with any worker.
   *
   * @returns `undefined` while a job is waiting, running or retrying, or the bus is away
   */
  async result(): Promise<number | undefined> {
    try {
      const counts = await this.#counts();
      if (counts === undefined || counts.waiting + counts.running + counts.retrying > 0) return undefined;
      return (await this.#deaths(counts)).filter((death) => !this.#earlier.has(death)).length;
    } catch (error) {
      if (error instanceof BusError) return undefined;
      throw error;
    }
  }

  async #counts() {
    return (await this.#groups.list()).find(({ name }) => name === this.#group)?.jobs;
  }

  /** Names each dead job with the time of its death, since an operator may retry a job, which then dies again. */
  async #deaths(counts: { readonly dead: number } | undefined): Promise<string[]> {
    const jobs = counts?.dead ? await this.#groups.jobs(this.#group, ["dead"]) : [];
    return jobs.map(({ id, since }) => `${id} ${since}`);
  }
}
