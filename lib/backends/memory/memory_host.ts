/**
 * A bus in memory as the host of work groups. A group exists from its first worker on, and keeps its events until their
 * jobs are finished.
 *
 * @module
 */
import type { LiveBudget, QueuedEvent } from "../../core/bus/subscription/queued.ts";
import type { RawEvent } from "../../core/event/event.ts";
import { findExpiry, readPriority } from "../../core/event/headers.ts";
import { FilterTree } from "../../core/filter/filter.ts";
import { compileSelector } from "../../core/work/announcements.ts";
import { createPublicError, markPublic, SlowConsumerError } from "../../platform/errors/bus_error.ts";
import type { BudgetedQueue } from "../../platform/runtime/memory_budget.ts";
import { MemoryDatabase } from "../store/memory_database.ts";
import {
  type BacklogEvent,
  type EventPage,
  type GroupCursor,
  type GroupDatabase,
  type GroupHost,
  type GroupListener,
  type Search,
  toGroupError,
} from "../store/work/group_host.ts";
import { JOB_SCHEMA } from "../store/work/job_tables.ts";

/** Maximum number of groups. They stay when their workers have left, and clients of a server can create them. */
const MAX_GROUPS = 1000;

/** Number of events that become jobs at once. */
const PAGE_SIZE = 256;

/** The host of one bus's groups. */
export class MemoryHost extends MemoryDatabase implements GroupHost {
  readonly publish: GroupHost["publish"];
  readonly #budget: LiveBudget;
  readonly #groups = new Map<string, GroupEvents>();
  readonly #groupsByFilter = new FilterTree<GroupEvents>();

  /** @param budget the memory for the events that the bus keeps */
  constructor(budget: LiveBudget, publish: GroupHost["publish"]) {
    super(JOB_SCHEMA);
    this.#budget = budget;
    this.publish = publish;
  }

  /** Gives an event to the groups of its topic. */
  deliver(event: QueuedEvent<RawEvent>): void {
    if (this.#groups.size === 0) return;
    for (const group of this.#groupsByFilter.match(event.content.topic)) group.add(event);
  }

  /** Deletes all groups. */
  override close(): void {
    for (const name of this.#groups.keys()) this.release(name);
    super.close();
  }

  update(): Promise<void> {
    return Promise.resolve();
  }

  createStartPosition(group: Omit<GroupCursor, "position">): string {
    this.ensureGroup(group);
    return "0";
  }

  /**
   * Starts queuing events for a new group. Its first worker joins asynchronously, and must miss none.
   *
   * @throws {BusError} If there are too many groups, or this runtime has no SQLite.
   */
  ensureGroup(group: Omit<GroupCursor, "position">): void {
    const { name, filters } = group;
    if (this.#groups.has(name)) return;
    if (this.#groups.size >= MAX_GROUPS) {
      throw createPublicError(
        "conflict",
        `cannot create the group ${name}: this bus has ${MAX_GROUPS} groups; delete one of them first`,
      );
    }
    let database: GroupDatabase;
    try {
      database = this.ensureDatabase();
    } catch (error) {
      throw toGroupError(this, error);
    }
    const deleteJobs = () => database.sql.run("DELETE FROM jobs WHERE name = ?", name);
    const events = new GroupEvents(group, this.#budget, deleteJobs);
    this.#groups.set(name, events);
    for (const filter of filters) this.#groupsByFilter.add(filter, events);
  }

  onFiltersChanged(group: GroupCursor): void {
    const events = this.#groups.get(group.name);
    if (events === undefined) return;
    for (const filter of events.filters) this.#groupsByFilter.delete(filter, events);
    events.setFilters(group);
    for (const filter of events.filters) this.#groupsByFilter.add(filter, events);
  }

  readNextPage(group: GroupCursor, search?: Search): EventPage | undefined {
    const position = Math.max(Number(group.position), Number(search?.after ?? 0));
    return this.#groups.get(group.name)?.readAfter(position, group, search);
  }

  /** Returns the events that may come again: none, since a group drops an event together with its job. */
  selectRemoved(ids: readonly string[]): readonly string[] {
    return ids;
  }

  findBacklogEvent({ name }: GroupCursor, id: string): BacklogEvent | undefined {
    const event = this.read(name, id);
    return event && toBacklogEvent(event);
  }

  follow({ name }: GroupCursor, listener: GroupListener, signal: AbortSignal): void {
    this.#groups.get(name)?.follow(listener, signal);
  }

  read(group: string, id: string): RawEvent | undefined {
    return this.#groups.get(group)?.read(id);
  }

  release(name: string, id?: string): void {
    const events = this.#groups.get(name);
    if (events === undefined) return;
    if (id !== undefined) return events.delete(id);
    this.#groups.delete(name);
    for (const filter of events.filters) this.#groupsByFilter.delete(filter, events);
    events.close();
  }
}

/** The events of one group. A position is a sequence number in order of arrival. */
class GroupEvents implements BudgetedQueue {
  filters: readonly string[];
  bufferedBytes = 0;
  readonly #budget: LiveBudget;
  #isSelected: (topic: string) => boolean;
  readonly #deleteJobs: () => void;
  readonly #byId = new Map<string, { readonly sequence: number; readonly queued: QueuedEvent<RawEvent> }>();
  readonly #bySequence = new Map<number, RawEvent>();
  #lastSequence = 0;
  /** The last event with a positive priority. */
  #lastUrgentSequence = 0;
  #listener: GroupListener | undefined;
  /** The error of an eviction, kept until a worker can receive it. */
  #unreportedLoss: SlowConsumerError | undefined;

  constructor(group: Omit<GroupCursor, "position">, budget: LiveBudget, deleteJobs: () => void) {
    this.filters = group.filters;
    this.#isSelected = compileSelector(group);
    this.#budget = budget;
    this.#deleteJobs = deleteJobs;
    budget.join(this);
  }

  /** Replaces the filters, and drops the events that they do not select. */
  setFilters(group: GroupCursor): void {
    this.filters = group.filters;
    this.#isSelected = compileSelector(group);
    for (const { id, topic } of this.#bySequence.values()) if (!this.#isSelected(topic)) this.delete(id);
  }

  add(queued: QueuedEvent<RawEvent>): void {
    const event = queued.content;
    if (!this.#isSelected(event.topic)) return;
    this.#byId.set(event.id, { sequence: ++this.#lastSequence, queued });
    this.#bySequence.set(this.#lastSequence, event);
    if (readPriority(event.headers) > 0) this.#lastUrgentSequence = this.#lastSequence;
    this.bufferedBytes += queued.bytes;
    this.#budget.add(queued);
    this.#listener?.onEvents();
  }

  readAfter(
    position: number,
    group: GroupCursor,
    { floor = -Infinity, topic, suffix = topic }: Partial<Search> = {},
  ): EventPage | undefined {
    if (position >= (floor >= 0 ? this.#lastUrgentSequence : this.#lastSequence)) return undefined;
    const events: BacklogEvent[] = [];
    // A search for a subset has fewer filters than the group.
    const isSelected = compileSelector(group);
    while (position < this.#lastSequence && events.length < PAGE_SIZE) {
      const event = this.#bySequence.get(++position);
      if (event?.topic.endsWith(suffix ?? "") && readPriority(event.headers) > floor && isSelected(event.topic)) {
        events.push(toBacklogEvent(event));
      }
    }
    return { events, removed: [], position: `${position}`, isLast: position === this.#lastSequence };
  }

  read(id: string): RawEvent | undefined {
    return this.#byId.get(id)?.queued.content;
  }

  delete(id: string): void {
    const entry = this.#byId.get(id);
    if (entry === undefined) return;
    this.#byId.delete(id);
    this.#bySequence.delete(entry.sequence);
    this.bufferedBytes -= entry.queued.bytes;
    this.#budget.delete(entry.queued);
  }

  follow(listener: GroupListener, signal: AbortSignal): void {
    this.#listener = listener;
    signal.addEventListener("abort", () => this.#listener = undefined);
    this.#reportLoss();
  }

  evict(): void {
    const { size } = this.#byId;
    if (size === 0) return;
    for (const id of this.#byId.keys()) this.delete(id);
    this.#deleteJobs();
    this.#unreportedLoss = new SlowConsumerError(
      markPublic(
        `this work group has lost its ${size} jobs: the bus dropped them at its memory limit for queued events; ` +
          "add workers, or use a bus that stores events",
      ),
    );
    this.#reportLoss();
  }

  #reportLoss(): void {
    if (this.#unreportedLoss === undefined || this.#listener === undefined) return;
    this.#listener.onError(this.#unreportedLoss);
    this.#unreportedLoss = undefined;
  }

  close(): void {
    for (const id of this.#byId.keys()) this.delete(id);
    this.#budget.leave(this);
  }
}

function toBacklogEvent(event: RawEvent): BacklogEvent {
  const { id, time, topic, payload, headers } = event;
  return { id, time, topic, bytes: payload.length, priority: readPriority(headers), expires: findExpiry(event) };
}
