/**
 * The interface between a work group and its backend: a state that all its workers share, and the events.
 *
 * @module
 */
import type { EventHead, EventParts } from "../bus/event/event.ts";
import type { WorkOptions } from "../bus/work.ts";
import type { GroupDefinition, GroupState } from "./group_state.ts";

/** A job that is dead. */
export interface DeadJob {
  /** Id of its event. */
  readonly id: string;
  /** Number of attempts that have failed. */
  readonly failures: number;
  /** Why the last one has failed. */
  readonly reason: string;
  /** Since when it is dead, in milliseconds since 1970. */
  readonly since: number;
}

/** Whether a process still works: `"stalled"` while it exists but does not run. It then keeps its jobs. */
export type Presence = "active" | "stalled" | "gone";

/** The shared state of one group. */
export interface GroupStore {
  /** Stands for this process among the workers of the group. */
  readonly key: string;

  /**
   * Changes the state while no other process does. If anything throws, nothing has changed.
   *
   * @param change records its changes; after a failure it may be called again, with the new state
   * @returns the result of `change`, once the records are stored
   */
  change<Result>(change: (state: GroupState) => Result): Promise<Result>;

  /** Returns the state with what other processes have recorded by now. */
  refresh(): Promise<GroupState>;

  /** Tells the workers of other processes that there are jobs. */
  wake(): void;

  /**
   * Reads an event.
   *
   * @throws {BusError} If it cannot be read, or has been removed.
   */
  read(id: string): EventParts;

  /** Returns an event's id, time and topic without reading it. */
  headOf(id: string): EventHead;

  /** Stores a dead job. It is called within a change. */
  bury(job: DeadJob): void;

  /** Returns the number of dead jobs. */
  countDead(): Promise<number>;

  /** Returns the ids of the dead jobs, the oldest first. */
  deadIds(): Promise<readonly string[]>;

  /** Returns the dead jobs, with their events. Each may be read only when the caller asks for it. */
  dead(): AsyncIterable<DeadJob & EventHead> | Iterable<DeadJob & EventHead>;

  /**
   * Changes the state, as {@linkcode change} does, together with dead jobs.
   *
   * @param ids of jobs that may be dead
   * @param change also gets the ids of those that are
   */
  changeDead<Result>(
    ids: readonly string[],
    change: (state: GroupState, dead: readonly string[]) => Result,
  ): Promise<Result>;

  /**
   * Forgets a dead job once the change is stored. It is called within a change. If workers are to try the job again,
   * the caller adds it to the state first.
   */
  forget(id: string): void;

  /** Finds out whether another process still works. */
  presenceOf(key: string): Presence | Promise<Presence>;

  /**
   * Opens the events that are not among the jobs yet.
   *
   * @param definition of the group
   * @param position that its state has now
   * @param options where a new group begins
   */
  openFeed(definition: GroupDefinition, position: string, options: Pick<WorkOptions, "from">): EventFeed;

  /** Returns the events that are to become jobs, in order. */
  waiting(): Promise<readonly EventHead[]>;

  /** Releases the resources of this process. */
  close(): Promise<void>;
}

/** The events that are to become jobs. */
export interface EventFeed {
  /** Resolves once the feed cannot miss an event that is published from then on. */
  readonly ready: Promise<void>;

  /**
   * Waits for events.
   *
   * @param max maximum number of events
   * @returns their ids; `undefined` once the feed is stopped
   * @throws {BusError} If the bus cannot be read.
   */
  next(max: number): Promise<readonly string[] | undefined>;

  /**
   * Returns the position after the events that {@linkcode next} has returned, and never an empty text. It is called
   * within a change.
   *
   * @param stored the position that the state has now
   */
  position(stored: string): string;

  /** Ends the current wait for events. */
  stop(): Promise<void>;

  /** Releases the feed's resources. No change may use it any more. */
  close(): void;
}
