/**
 * The work groups that clients of a hub work in. If a group had no worker for a moment, the bus would have to open it
 * again for the next one, and find the events that have no job yet. So when the last worker leaves, the hub takes its
 * place for a while, and takes no jobs.
 *
 * @module
 */
import type { Bus } from "../../bus/bus.ts";
import type { Timer } from "../../bus/event/time.ts";
import type { Jobs, WorkOptions } from "../../bus/work.ts";

/** How long the hub keeps a group open without workers, in milliseconds. */
const KEEP_MS = 10_000;

/** Maximum number of groups that the hub keeps open. A client can create any number. */
const MAX_KEPT = 100;

/** The hub's own worker in a group that has no others. */
interface Keeper {
  readonly jobs: Jobs;
  readonly timer: Timer;
}

/** The open groups of one hub. */
export class OpenGroups {
  readonly #bus: Bus;
  /** The workers of clients, by the names of their groups. */
  readonly #workers = new Map<string, Set<Jobs>>();
  /** The workers that have yet to give back their jobs. */
  readonly #leaving = new Set<ReturnType<Jobs["return"]> | undefined>();
  readonly #keepers = new Map<string, Keeper>();
  #closed = false;

  /** @param bus the bus that has the groups */
  constructor(bus: Bus) {
    this.#bus = bus;
  }

  /** Adds a worker, as {@linkcode Bus.work} does. */
  work(group: string, filter: string | readonly string[] | undefined, options: WorkOptions): Jobs {
    const jobs = this.#bus.work(group, filter, options);
    let isMember = false;
    jobs.ready.then(() => {
      isMember = true;
      this.release(group);
    }, () => {});
    let left: ReturnType<Jobs["return"]> | undefined;
    const leave = () => {
      if (left !== undefined) return left;
      workers.delete(worker);
      if (workers.size === 0) this.#workers.delete(group);
      // A worker that could not begin or continue may have found no group, and the hub must not create one.
      if (isMember) this.#keep(group, filter);
      left = jobs.return();
      this.#leaving.add(left);
      left.finally(() => this.#leaving.delete(left)).catch(() => {});
      return left;
    };
    const worker: Jobs = {
      ready: jobs.ready,
      next: () =>
        jobs.next().catch((error) => {
          isMember = false;
          throw error;
        }),
      return: leave,
      [Symbol.asyncIterator]: () => worker,
      [Symbol.asyncDispose]: async () => void await leave(),
    };
    const workers = this.#workers.get(group) ?? new Set();
    this.#workers.set(group, workers.add(worker));
    return worker;
  }

  /** Takes the place of the last worker, before it has left. */
  #keep(group: string, filter: string | readonly string[] | undefined): void {
    if (this.#closed || this.#keepers.has(group) || this.#workers.has(group) || this.#keepers.size >= MAX_KEPT) return;
    const jobs = this.#bus.work(group, filter, { worker: "hub" });
    // If this fails, the next worker only takes longer to begin.
    jobs.ready.catch(() => this.release(group));
    this.#keepers.set(group, { jobs, timer: setTimeout(() => this.release(group), KEEP_MS) });
  }

  /** Removes the hub's own worker from a group. */
  async release(group: string): Promise<void> {
    const keeper = this.#keepers.get(group);
    this.#keepers.delete(group);
    clearTimeout(keeper?.timer);
    // It has no jobs that it would have to give back.
    await keeper?.jobs.return().catch(() => {});
  }

  /** Cancels every worker. Resolves when all jobs have been given back. */
  async close(): Promise<void> {
    this.#closed = true;
    const workers = [...this.#workers.values()].flatMap((workers) => [...workers]);
    await Promise.allSettled([...workers.map((jobs) => jobs.return()), ...this.#leaving]);
    await Promise.all(Array.from(this.#keepers.keys(), (group) => this.release(group)));
  }
}
