/**
 * A directory as the host of work groups.
 *
 * ```
 * DIR/work/groups.db      the groups, their jobs and the history
 * DIR/work/workers/       a locked file for each process with workers
 * DIR/work/failed         exists from an I/O error until the next checkpoint
 * DIR/work/lock           is locked while the database is created
 * DIR/work/reserve        reserved disk space for the database
 * DIR/work/spare          an empty file, which becomes a worker's if the disk has no inode left
 * ```
 *
 * @module
 */
import type { SubscribeOptions, Subscription } from "../../../core/bus/bus.ts";
import type { BusEvent } from "../../../core/event/event.ts";
import { SingleFlight } from "../../../platform/async/single_flight.ts";
import { errorReason } from "../../../platform/runtime/errors.ts";
import { isCorrupt } from "../../../platform/sqlite/sqlite.ts";
import type { GroupCursor, GroupDatabase, GroupHost, GroupListener } from "../../store/work/group_host.ts";
import { TableHost } from "../../store/work/table_host.ts";
import type { DirectoryFollower } from "../follower.ts";
import type { EventIndex } from "../index/event_index.ts";
import { checkSubdirectory, ensureSubdirectory, statEvent } from "../layout.ts";
import { FILE_NAME_ID_FORMAT, isEventName } from "../name.ts";
import { DirectoryGroupDatabase } from "./group_database.ts";

const WORK_SUBDIRECTORIES = ["work", "work/workers"] as const;

/** Time between two listings while the index has stalled, and so reports no events, in milliseconds. */
const STALLED_POLL_INTERVAL_MS = 1000;

/** The methods of a bus that its groups need. */
export interface GroupBus extends Pick<GroupHost, "publish"> {
  readonly path: string;
  /** Returns the follower of the bus's index, or of one in memory while that has stalled. */
  getFollower(): DirectoryFollower;
  /** Whether the bus's index has stalled. */
  isStalled(): boolean;
  /** Brings the index of {@linkcode getFollower} up to date, and returns it. */
  update(): Promise<EventIndex | undefined>;
  read(name: string): BusEvent | "gone" | "none";
  /** Subscribes to events whose payloads are not needed. */
  subscribe(filters: readonly string[], options: SubscribeOptions): Subscription;
}

/** The host of one directory's groups. */
export class DirectoryHost extends TableHost implements GroupHost {
  readonly name: string;
  readonly publish: GroupHost["publish"];
  protected readonly subscribe: GroupBus["subscribe"];
  readonly #bus: GroupBus;
  protected database: DirectoryGroupDatabase | undefined;
  /** The index that the last update has filled. */
  #updatedIndex: EventIndex | undefined;
  /** Opens and closes the database one call at a time. */
  readonly #openCloseQueue = new SingleFlight();

  constructor(bus: GroupBus) {
    super(FILE_NAME_ID_FORMAT);
    this.#bus = bus;
    this.name = bus.path;
    this.publish = bus.publish;
    this.subscribe = bus.subscribe;
  }

  // The database.

  async open(): Promise<GroupDatabase | undefined> {
    try {
      return await this.#open(false);
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) throw error;
    }
  }

  create(): Promise<GroupDatabase> {
    return this.#open(true);
  }

  #open(create: boolean): Promise<GroupDatabase> {
    return this.#openCloseQueue.runExclusive(async () => {
      if (this.database?.isRemoved) this.#close();
      if (create) {
        for (const subdirectory of ["events", ...WORK_SUBDIRECTORIES] as const) {
          ensureSubdirectory(this.name, subdirectory);
        }
      }
      return this.database ??= await DirectoryGroupDatabase.open(this.name, create);
    });
  }

  /** Closes the database. The next use opens it again. */
  close(): Promise<void> {
    return this.#openCloseQueue.runExclusive(() => Promise.resolve(this.#close()));
  }

  #close(): void {
    this.database?.[Symbol.dispose]();
    this.database = undefined;
  }

  // The events.

  async update(): Promise<void> {
    this.#updatedIndex = await this.#bus.update();
  }

  get needsUpdate(): boolean {
    return this.#bus.getFollower().index !== this.#updatedIndex;
  }

  /**
   * Queries the index. Returns `undefined` if it is being replaced. The subscriptions of the groups report the new one.
   */
  protected queryTable<Result>(query: (index: EventIndex) => Result): Result | undefined {
    const follower = this.#bus.getFollower();
    const { index } = follower;
    try {
      return index && query(index);
    } catch (error) {
      follower.recoverOrReport(index, error);
    }
  }

  override follow(group: GroupCursor, { onEvents, onError }: GroupListener, signal: AbortSignal): void {
    super.follow(group, { onEvents, onError }, signal);
    const timer = setInterval(
      () => this.#bus.isStalled() && this.update().then(onEvents, onError),
      STALLED_POLL_INTERVAL_MS,
    );
    signal.addEventListener("abort", () => clearInterval(timer));
  }

  /** Any stored event may come again, since the index may be replaced. */
  selectRepeatable(_group: GroupCursor, ids: readonly string[]): string[] {
    return ids.filter((id) => isEventName(id) && statEvent(this.name, id) !== undefined);
  }

  read(_group: string, id: string): BusEvent | undefined {
    const event = this.#bus.read(id);
    return typeof event === "string" ? undefined : event;
  }

  protected checkLockDirectory(): string {
    for (const subdirectory of WORK_SUBDIRECTORIES) checkSubdirectory(this.name, subdirectory);
    return `${this.name}/work`;
  }

  describeError(error: unknown): string {
    const remedy = `; restore ${this.name}/work from a backup, or remove it to begin all groups anew`;
    return errorReason(error, this.name) + (isCorrupt(error) ? remedy : "");
  }
}
