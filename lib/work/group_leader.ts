/**
 * The duties that one process has for all workers of a group: it adds the events of the bus as jobs, and it gives back
 * the jobs of processes that are gone. If it is gone itself, or stalled, another process takes over.
 *
 * @module
 */
import { BusError } from "../bus/errors.ts";
import type { Timer } from "../bus/event/time.ts";
import type { WorkOptions } from "../bus/work.ts";
import { awaitFiles } from "../internal/files/await_files.ts";
import { recordAnswer } from "./answers.ts";
import type { GroupState } from "./group_state.ts";
import type { EventFeed, GroupStore } from "./group_store.ts";

/** Time between two looks at the other processes, in milliseconds. */
const LOOK_MS = 250;

/** The methods of a group that its duties need. */
export interface LeaderOwner {
  /** Name of the group. */
  readonly name: string;
  /** Returns the options of one of its workers; `undefined` if there is none. */
  options(): WorkOptions | undefined;
  /** Changes the group, in turn with the other changes of this process. */
  change: GroupStore["change"];
  /** Is called after each look at the group. */
  looked(state: GroupState): void;
  /** Is called if the group cannot go on. */
  failed(error: unknown): void;
}

/** The duties of this process, which it has while it has workers. */
export class GroupLeader {
  readonly #store: GroupStore;
  readonly #owner: LeaderOwner;
  #feeder: Feeder | undefined;
  #timer: Timer | undefined;
  /** The present look: on a slow disk, the next one must wait for it. */
  #looking: Promise<void> | undefined;

  /**
   * @param store the group
   * @param owner the group in this process
   */
  constructor(store: GroupStore, owner: LeaderOwner) {
    this.#store = store;
    this.#owner = owner;
  }

  /**
   * Looks at the other processes now, and then every {@linkcode LOOK_MS}. Resolves once this process adds the events of
   * the group, or another one does.
   */
  async begin(): Promise<void> {
    this.#timer ??= setInterval(() => this.#look(), LOOK_MS);
    await awaitFiles(async () => {
      await this.#look();
      await this.#feeder?.ready;
    });
  }

  /** Leaves the duties to other processes. */
  async end(): Promise<void> {
    clearInterval(this.#timer);
    this.#timer = undefined;
    const feeder = this.#feeder;
    this.#feeder = undefined;
    await feeder?.close();
    // A failure has reached the workers.
    await feeder?.ended.catch(() => {});
  }

  #look(): Promise<void> {
    return this.#looking ??= this.#lookAtOthers().catch((error) => this.#owner.failed(error)).finally(() => {
      this.#looking = undefined;
    });
  }

  /** Takes over the duties of a process that is gone. */
  async #lookAtOthers(): Promise<void> {
    const { key } = this.#store;
    const isGone = await this.#store.presenceOf(key) === "gone";
    const state = await this.#store.refresh();
    const { feeder, definition } = state;
    if (isGone || definition === undefined) throw new BusError(`the work group ${this.#owner.name} was deleted`);
    if (this.#feeder === undefined) {
      const presence = feeder === "" || feeder === key ? "gone" : await this.#store.presenceOf(feeder);
      // If too many processes share a processor, each of them sometimes seems stalled. Taking over costs a listing,
      // which would slow them down further.
      if (presence === "gone" || (presence === "stalled" && state.ready === 0)) await this.#feed(feeder);
    }
    if (this.#feeder !== undefined) await this.#removeGone();
    this.#owner.looked(await this.#store.refresh());
  }

  /** Becomes the process that adds jobs, in place of the last one, unless another process has done so first. */
  async #feed(last: string): Promise<void> {
    const isFeeder = await this.#owner.change((state) => {
      if (state.feeder !== last || this.#feeder !== undefined || this.#owner.options() === undefined) return false;
      state.record(["feed", this.#store.key, state.position]);
      return true;
    });
    const options = this.#owner.options();
    // The last worker may have left meanwhile.
    if (!isFeeder || this.#feeder !== undefined || options === undefined) return;
    const feeder = this.#feeder = new Feeder(this.#store, this.#owner.change, options);
    feeder.ended.catch((error) => this.#owner.failed(error)).finally(() => {
      if (this.#feeder === feeder) this.#feeder = undefined;
    });
    await feeder.ready;
  }

  /** Gives back the jobs of processes that are gone. */
  async #removeGone(): Promise<void> {
    const { workers } = await this.#store.refresh();
    const keys = new Set(Array.from(workers.values(), ({ key }) => key));
    keys.delete(this.#store.key);
    const gone: string[] = [];
    for (const key of keys) if (await this.#store.presenceOf(key) === "gone") gone.push(key);
    if (gone.length === 0) return;
    await this.#owner.change((state) => {
      for (const key of gone) this.#giveBack(state, key);
    });
  }

  #giveBack(state: GroupState, key: string): void {
    const options = this.#owner.options() ?? {};
    for (const [number, worker] of [...state.workers]) {
      if (worker.key !== key) continue;
      for (const job of [...worker.jobs]) {
        // The worker may have stored the job as dead, and vanished before the state showed it.
        this.#store.forget(state.jobs.get(job)?.id ?? "");
        recordAnswer(this.#store, state, job, { answer: { type: "retry", reason: "the worker vanished" }, options });
      }
      state.record(["leave", number]);
    }
  }
}

/** Number of ready jobs below which more are added, and maximum number that is added at once. */
const FEW_READY = 256;
const MOST_ADDED = 1024;

/**
 * Maximum number of jobs that are not done. Jobs that wait for their next attempt, or for another one of their topic,
 * are not ready. Without this limit, a group whose jobs all fail would hold a job for each event.
 */
const MOST_HELD = 50_000;

/** Time between two looks at the number of ready jobs, in milliseconds, while more events wait. */
const FEED_POLL_MS = 5;

/**
 * Adds the events of a bus to a work group as jobs. One process of each group does it. When few jobs are ready, it adds
 * up to a thousand events. The other events stay on the bus, which is the queue.
 */
class Feeder {
  readonly #store: GroupStore;
  readonly #change: GroupStore["change"];
  #feed: EventFeed | undefined;
  #isClosed = false;
  /**
   * Resolves once the group cannot miss an event that is published from then on. Rejects if the events cannot be read.
   */
  readonly ready: Promise<void>;
  /** Resolves when it has stopped. Rejects if the events cannot be read. */
  readonly ended: Promise<void>;

  /**
   * Begins. The group's state names this process as its feeder already.
   *
   * @param store the group
   * @param change changes the group, in turn with the other changes of this process
   * @param options where a new group begins
   */
  constructor(store: GroupStore, change: GroupStore["change"], options: Pick<WorkOptions, "from">) {
    this.#store = store;
    this.#change = change;
    this.ready = this.#begin(options);
    this.ended = this.ready.then(() => this.#run()).finally(async () => {
      await this.close();
      this.#feed?.close();
    });
    // The group waits for `ended`.
    this.ready.catch(() => {});
  }

  /** Stops. The next feeder reads again what this one has not added. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#feed?.stop();
  }

  async #begin(options: Pick<WorkOptions, "from">): Promise<void> {
    const { definition, position } = await this.#store.refresh();
    if (definition === undefined || this.#isClosed) return;
    const feed = this.#feed = this.#store.openFeed(definition, position, options);
    await feed.ready;
    await this.#changeAsFeeder((state) => {
      if (state.position === "") state.record(["feed", this.#store.key, feed.position("")]);
    });
  }

  async #run(): Promise<void> {
    while (!this.#isClosed) {
      while (!this.#isClosed && hasEnough(await this.#store.refresh())) {
        await new Promise((resolve) => setTimeout(resolve, FEED_POLL_MS));
      }
      const feed = this.#feed;
      const ids = await feed?.next(MOST_ADDED);
      if (feed === undefined || ids === undefined) return;
      await this.#changeAsFeeder((state) => {
        state.record(["add", ids]);
        state.record(["feed", this.#store.key, feed.position(state.position)]);
      });
      this.#store.wake();
    }
  }

  /** Changes the group, unless another process adds the events now. Then this one stops. */
  async #changeAsFeeder(change: (state: GroupState) => void): Promise<void> {
    const isFeeder = await this.#change((state) => {
      // Another feeder of this process may have taken over.
      if (this.#isClosed || state.feeder !== this.#store.key) return false;
      change(state);
      return true;
    });
    if (!isFeeder) await this.close();
  }
}

/** Whether the workers have enough jobs for the next moments. */
function hasEnough({ ready, jobs }: GroupState): boolean {
  return ready >= FEW_READY || jobs.size >= MOST_HELD;
}
