/**
 * The shared state of one work group in a directory: `DIR/work/GROUP/`.
 *
 * ```
 * jobs          the journal: which jobs wait, which worker has which, and the position after them
 * lock          locked by the process that changes the journal
 * workers/      a locked file for each process
 * dead/         a file for each dead job
 * wake          changes when there are new jobs
 * ```
 *
 * @module
 */
import { RETRY_MS, retryDelay } from "../../../internal/async/timers.ts";
import { isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import type { SubscribeOptions, Subscription } from "../../../bus/bus.ts";
import { BusError, type GapError } from "../../../bus/errors.ts";
import type { BusEvent, EventHead } from "../../../bus/event/event.ts";
import { warn } from "../../../bus/subscription/subscription.ts";
import type { WorkOptions } from "../../../bus/work.ts";
import { isDiskFull, isOutOfFiles, reasonOf } from "../../../internal/errors.ts";
import { syncDirectory } from "../../../internal/files/paths.ts";
import type { GroupDefinition, GroupState } from "../../../work/group_state.ts";
import type { DeadJob, EventFeed, GroupStore, Presence } from "../../../work/group_store.ts";
import { parseName, sortNames } from "../name.ts";
import { makePart } from "../layout.ts";
import { DeadLetterQueue } from "./dead_letter_queue.ts";
import { EventSource } from "./event_source.ts";
import { Journal } from "./journal.ts";
import { Processes, WorkerLease } from "./worker_lease.ts";
import { WakeFile } from "./wake_file.ts";

/** The methods of a bus that its groups need. */
export interface GroupBus {
  /** The directory. */
  readonly path: string;
  /** Reads an event. */
  read(name: string): BusEvent | "gone" | "none";
  /** Subscribes to events whose payloads are not needed. */
  subscribe(filters: readonly string[], options: SubscribeOptions): Subscription;
}

/** One group in a directory. */
export class DirectoryGroupStore implements GroupStore {
  readonly key: string;
  readonly #bus: GroupBus;
  readonly #directory: string;
  readonly #journal: Journal;
  readonly #lease: WorkerLease;
  readonly #leasees: Processes;
  readonly #dead: DeadLetterQueue;
  readonly #wake: WakeFile;
  /** The dead jobs that the present change forgets. */
  readonly #forgotten = new Set<string>();

  /**
   * Opens the group, or creates it.
   *
   * @param bus the bus
   * @param name name of the group
   * @throws {Error} If the files cannot be used.
   */
  constructor(bus: GroupBus, name: string) {
    this.#bus = bus;
    const group = `work/${name}` as const;
    this.#directory = `${bus.path}/${group}`;
    for (const part of ["events", "work", group, `${group}/workers`, `${group}/dead`] as const) {
      makePart(bus.path, part);
    }
    this.#journal = new Journal(bus.path, group);
    this.#lease = new WorkerLease(bus.path, group);
    this.key = this.#lease.key;
    this.#leasees = new Processes(bus.path, group);
    this.#dead = new DeadLetterQueue(bus.path, group);
    this.#wake = new WakeFile(bus.path, `${this.#directory}/wake`);
  }

  /**
   * Lets the other processes see that this one works for the group.
   *
   * @param onWake is called when other processes may have added jobs
   */
  begin(onWake: () => void): void {
    this.#lease.create();
    this.#wake.watch(onWake);
  }

  /** Makes each change survive a power cut. */
  sync(): void {
    if (this.#journal.isSynced) return;
    this.#journal.isSynced = true;
    for (const path of [this.#directory, `${this.#bus.path}/work`, this.#bus.path]) syncDirectory(path);
  }

  async change<Result>(change: (state: GroupState) => Result): Promise<Result> {
    for (let failures = 0;; failures++) {
      try {
        return await this.#journal.change((state) => {
          this.#forgotten.clear();
          return change(state);
        }, () => {
          // Remove these only after the change is stored. A kill in between then repeats a job. In the other order, it
          // would lose one.
          for (const id of this.#forgotten) this.#dead.remove(id);
        });
      } catch (error) {
        if (!isDiskFull(error) && !isOutOfFiles(error)) throw this.#failure(error);
        // The workers keep their jobs, and their answers are recorded once there is room.
        if (failures === 0) {
          warn({ message: `${this.#directory}: ${reasonOf(error)}; trying again until there is room` });
        }
        await new Promise((resolve) => setTimeout(resolve, retryDelay(failures, RETRY_MS, 1000)));
      }
    }
  }

  async refresh(): Promise<GroupState> {
    try {
      return await this.#journal.refresh();
    } catch (error) {
      throw this.#failure(error);
    }
  }

  wake(): void {
    this.#wake.change();
  }

  read(id: string): BusEvent {
    // Another user may have written any text into the journal. It could lead out of the directory.
    const event = parseName(id) === undefined ? "none" : this.#bus.read(id);
    if (typeof event !== "string") return event;
    throw new BusError(`the event ${JSON.stringify(id)} was removed from ${this.#bus.path}`);
  }

  headOf(id: string): EventHead {
    return { id, ...parseName(id) ?? { time: "", topic: "" } };
  }

  bury(job: DeadJob): void {
    this.#dead.add(job);
    this.#forgotten.delete(job.id);
  }

  async countDead(): Promise<number> {
    return (await this.#deadNames()).length;
  }

  async deadIds(): Promise<readonly string[]> {
    return sortNames([...await this.#deadNames()]);
  }

  async *dead(): AsyncIterable<DeadJob & EventHead> {
    try {
      for await (const job of this.#dead.all()) yield { ...job, ...this.headOf(job.id) };
    } catch (error) {
      throw this.#failure(error);
    }
  }

  changeDead<Result>(
    ids: readonly string[],
    change: (state: GroupState, dead: readonly string[]) => Result,
  ): Promise<Result> {
    return this.change((state) => change(state, ids.filter((id) => this.#dead.has(id))));
  }

  forget(id: string): void {
    this.#forgotten.add(id);
  }

  presenceOf(key: string): Presence {
    if (key === this.key) return this.#lease.exists ? "active" : "gone";
    try {
      return this.#leasees.presenceOf(key);
    } catch (error) {
      // The next look shows more.
      if (isOutOfFiles(error)) return "active";
      throw error;
    }
  }

  openFeed({ filters }: GroupDefinition, position: string, { from }: Pick<WorkOptions, "from">): EventFeed {
    try {
      return new EventSource((options) => this.#bus.subscribe(filters, options), position, from);
    } catch (error) {
      throw this.#failure(error);
    }
  }

  async waiting(): Promise<readonly EventHead[]> {
    const { definition, position } = await this.refresh();
    if (definition === undefined || position === "") return [];
    const from = { after: position };
    const heads: EventHead[] = [];
    let isLost = false;
    const onGap = ({ until }: GapError) => isLost ||= until.id === "";
    const events = this.#bus.subscribe(definition.filters, { from, until: "now", onGap, onUnreadable() {} });
    for await (const { id, time, topic } of events) {
      // All stored events would follow, also the finished ones. A process that may only read has a private index.
      if (isLost) {
        warn({ message: `cannot count the new events of ${this.#directory}: the index does not know its position` });
        break;
      }
      heads.push({ id, time, topic });
      if (isTurnOver()) await yieldToEventLoop();
    }
    return heads;
  }

  async close(): Promise<void> {
    this.#wake[Symbol.dispose]();
    this.#lease[Symbol.dispose]();
    await this.#journal.close();
  }

  async #deadNames(): Promise<readonly string[]> {
    try {
      return await this.#dead.ids();
    } catch (error) {
      throw this.#failure(error);
    }
  }

  #failure(error: unknown): unknown {
    if (error instanceof BusError) return error;
    return new BusError(`cannot use ${this.#directory}: ${reasonOf(error, this.#bus.path)}`, { cause: error });
  }
}
