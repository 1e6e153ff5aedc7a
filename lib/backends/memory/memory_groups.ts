/**
 * The work groups of a bus in memory. A group exists from its first worker on. Events that come while it has no worker
 * wait in the queue of its subscription.
 *
 * @module
 */
import { type Backlog, QueuedEvent } from "../../bus/subscription/queued.ts";
import type { Subscription } from "../../bus/bus.ts";
import { BusError, SlowConsumerError } from "../../bus/errors.ts";
import type { BusEvent, EventHead } from "../../bus/event/event.ts";
import type { Jobs, WorkOptions } from "../../bus/work.ts";
import type { BudgetedQueue } from "../../internal/memory.ts";
import { EventBatches } from "../../work/event_batches.ts";
import { GroupState } from "../../work/group_state.ts";
import type { DeadJob, EventFeed, GroupStore, Presence } from "../../work/group_store.ts";
import type { GroupDirectory } from "../../work/groups.ts";
import { WorkGroup } from "../../work/work_group.ts";

/**
 * Maximum number of groups. They stay in memory when their workers have left, and clients of a server can create them.
 */
const MAX_GROUPS = 1000;

/** The groups of one bus. */
export class MemoryGroups implements GroupDirectory {
  readonly #backlog: Backlog;
  readonly #subscribe: (filters: readonly string[]) => Subscription;
  readonly #groups = new Map<string, { readonly store: MemoryGroupStore; readonly group: WorkGroup }>();

  /**
   * @param backlog the events that the bus keeps
   * @param subscribe subscribes to the events that are published from now on
   */
  constructor(backlog: Backlog, subscribe: (filters: readonly string[]) => Subscription) {
    this.#backlog = backlog;
    this.#subscribe = subscribe;
  }

  /** Adds a worker to a group, which is created if it is missing. */
  work(name: string, filters: readonly string[] | undefined, options: WorkOptions): Jobs {
    let known = this.#groups.get(name);
    if (known === undefined) {
      if (this.#groups.size >= MAX_GROUPS) {
        throw new BusError(
          `cannot create the group ${name}: this bus has ${MAX_GROUPS} groups; delete one of them first`,
        );
      }
      const store = new MemoryGroupStore(this.#backlog, () => this.#subscribe(filters ?? [">"]));
      known = { store, group: new WorkGroup(name, store, () => {}) };
      this.#groups.set(name, known);
    }
    return known.group.join(filters, options);
  }

  names(): readonly string[] {
    return [...this.#groups.keys()].sort();
  }

  has(name: string): boolean {
    return this.#groups.has(name);
  }

  open(name: string): Promise<GroupStore> {
    const known = this.#groups.get(name);
    return known === undefined
      ? Promise.reject(new BusError(`the work group ${name} was deleted`))
      : Promise.resolve(known.store);
  }

  async remove(name: string): Promise<void> {
    await this.#groups.get(name)?.store.end();
    this.#groups.delete(name);
  }

  /** Cancels all workers and deletes the groups. */
  async close(): Promise<void> {
    for (const [name, { group }] of this.#groups) {
      await group.close();
      await this.remove(name);
    }
  }
}

/** The state of one group, and the events of its jobs. */
class MemoryGroupStore implements GroupStore, EventFeed, BudgetedQueue {
  readonly key = "memory";
  readonly ready = Promise.resolve();
  readonly #state = new GroupState((id) => this.headOf(id).topic, (id) => {
    if (!this.#dead.has(id)) this.#drop(id);
  });
  readonly #backlog: Backlog;
  /** The events of the jobs, and of those that are dead. */
  readonly #events = new Map<string, QueuedEvent<BusEvent>>();
  readonly #dead = new Map<string, DeadJob>();
  readonly #subscribe: () => Subscription;
  #subscription: Subscription;
  #batches: EventBatches;
  /** Ids of the events that have yet to become jobs. They wait here while the group has no worker. */
  #arrived: string[] = [];
  /** The loss that the workers have yet to learn of. */
  #loss: SlowConsumerError | undefined;
  heldBytes = 0;

  constructor(backlog: Backlog, subscribe: () => Subscription) {
    this.#backlog = backlog;
    backlog.join(this);
    this.#subscribe = subscribe;
    this.#subscription = subscribe();
    this.#batches = new EventBatches(this.#subscription);
  }

  // deno-lint-ignore require-await -- so that an error becomes a rejection
  async change<Result>(change: (state: GroupState) => Result): Promise<Result> {
    const result = change(this.#state);
    this.#state.takeNews();
    return result;
  }

  refresh(): Promise<GroupState> {
    return Promise.resolve(this.#state);
  }

  wake(): void {}

  read(id: string): BusEvent {
    const event = this.#events.get(id);
    if (event === undefined) throw new BusError(`the event ${id} was dropped`);
    return event.arrival;
  }

  headOf(id: string): EventHead {
    const { time, topic } = this.read(id);
    return { id, time, topic };
  }

  bury(job: DeadJob): void {
    this.#dead.set(job.id, job);
  }

  countDead(): Promise<number> {
    return Promise.resolve(this.#dead.size);
  }

  deadIds(): Promise<readonly string[]> {
    return Promise.resolve([...this.#dead.keys()]);
  }

  *dead(): Iterable<DeadJob & EventHead> {
    for (const job of this.#dead.values()) yield { ...job, ...this.headOf(job.id) };
  }

  changeDead<Result>(
    ids: readonly string[],
    change: (state: GroupState, dead: readonly string[]) => Result,
  ): Promise<Result> {
    return this.change((state) => change(state, ids.filter((id) => this.#dead.has(id))));
  }

  forget(id: string): void {
    this.#dead.delete(id);
    // Keep the event if its job is to be tried again. In that case, this job is the last one that was added.
    const { jobs, nextJob } = this.#state;
    if (jobs.get(nextJob - 1)?.id !== id) this.#drop(id);
  }

  #keep(event: BusEvent): void {
    const queued = new QueuedEvent(event);
    this.#events.set(event.id, queued);
    this.heldBytes += queued.bytes;
    this.#backlog.add(queued);
  }

  #drop(id: string): void {
    const event = this.#events.get(id);
    if (event === undefined) return;
    this.#events.delete(id);
    this.heldBytes -= event.bytes;
    this.#backlog.delete(event);
  }

  evict(): void {
    const { size } = this.#events;
    if (size === 0) return;
    this.#clear();
    this.#loss = new SlowConsumerError(
      `this work group has lost its ${size} jobs: too many events wait in memory; work faster, or use a bus that stores events`,
    );
    this.#batches.stop();
  }

  /** Forgets all jobs, also those that workers have. */
  #clear(): void {
    this.#dead.clear();
    for (const job of [...this.#state.jobs.keys()]) this.#state.record(["drop", job]);
    this.#state.takeNews();
    // The feeder may be about to add these.
    this.#arrived.length = 0;
    for (const id of this.#events.keys()) this.#drop(id);
  }

  presenceOf(): Presence {
    return "active";
  }

  waiting(): Promise<readonly EventHead[]> {
    return Promise.resolve(this.#arrived.map((id) => this.headOf(id)));
  }

  /** Returns the feed, which outlives the workers. */
  openFeed(): EventFeed {
    return this;
  }

  async next(max: number): Promise<readonly string[] | undefined> {
    if (this.#arrived.length === 0 && this.#loss === undefined) {
      try {
        await this.#batches.next(max, (event) => {
          this.#keep(event);
          this.#arrived.push(event.id);
        });
      } catch (error) {
        // The queue has overflowed. The present workers fail. The next ones get the queued events and new ones.
        this.#subscription = this.#subscribe();
        this.#batches = new EventBatches(this.#subscription);
        throw error;
      }
    }
    const loss = this.#loss;
    this.#loss = undefined;
    if (loss !== undefined) throw loss;
    return this.#arrived.length === 0 ? undefined : this.#arrived;
  }

  /** Forgets the ids of the events, which are jobs now. */
  position(): string {
    this.#arrived = [];
    return "added";
  }

  /** Ends the current wait for events. Those that come belong to the next workers. */
  stop(): Promise<void> {
    this.#batches.stop();
    return Promise.resolve();
  }

  /** The store and the feed outlive the workers. */
  close(): Promise<void> {
    return Promise.resolve();
  }

  /** Cancels the subscription, and forgets all events. */
  async end(): Promise<void> {
    this.#clear();
    this.#backlog.leave(this);
    await this.#subscription.return();
  }
}
