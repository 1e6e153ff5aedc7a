/**
 * Begins subscriptions with the last event of each topic, mostly without a listing, which takes seconds in a large
 * directory.
 *
 * - The first listing for such a subscription stays in memory, as long as the directory is followed. Each arrival is
 *   added.
 * - `DIR/latest` keeps it for other processes. It may lack events of programs other than Ollie. So the subscription
 *   begins with the events in the file, and a listing then finds the others. These follow as live events do.
 * - A removed event may have been the last of its topic. Then a listing finds the one before it.
 *
 * A subscription that ends with the stored events must be exact. So it uses the names in memory or in the file only if
 * none is missing.
 *
 * @module
 */
import type { DirectoryFollower } from "../follow/follower.ts";
import { readLatest, type StoredLatest, writeLatest } from "./latest_file.ts";
import { existingEvents, LatestNames } from "./latest_names.ts";
import type { ListedNames } from "../follow/listing_schedule.ts";
import { filterInSlices, sortInSlices, withoutInSlices } from "../names/lists.ts";
import type { DirectoryRecords } from "../arrivals/records.ts";
import type { DirectorySubscription } from "./subscription.ts";

/** Maximum number of topics whose last events stay in memory and in the file: 25 MB, and 8 MB. */
const MAX_TOPICS = 100_000;

/**
 * Minimum number of events in a directory for the file to be worth writing. A listing of fewer takes less than a tenth
 * of a second.
 */
const LARGE_DIRECTORY = 20_000;

/**
 * Minimum time between two changes of the file, in milliseconds. `DIR/recent/` lists the events since the last change:
 * it keeps names for more than two minutes.
 */
const WRITE_PERIOD_MS = 60_000;

/** The last events of a directory, while one follower follows it. */
export class LatestEvents {
  readonly #records: DirectoryRecords;
  readonly #follow: () => DirectoryFollower;
  /** All last events; `undefined` until a listing has shown them. */
  #kept: LatestNames | undefined;
  /**
   * Number of subscriptions that are beginning. For them, the next two fields record what has arrived since the first
   * of them began.
   */
  #beginning = 0;
  #arrived = new LatestNames();
  #overtaken: string[] = [];
  /** What `existingEvents` has seen for them. */
  #seen = new Map<string, number>();
  /** The content of the file, while they begin. */
  #stored: Promise<StoredLatest | undefined> | undefined;
  /** The last events in each listing, which subscriptions share. */
  readonly #listed = new WeakMap<ListedNames, Promise<LatestNames>>();
  /** When the file may be written again, on the clock of `performance.now()`. */
  #writeAt = Infinity;

  /**
   * @param records the records of the directory
   * @param follow returns the follower of the directory; starts it, if necessary
   */
  constructor(records: DirectoryRecords, follow: () => DirectoryFollower) {
    this.#records = records;
    this.#follow = follow;
  }

  /** Adds an event that has arrived. */
  arrived(name: string): void {
    if (this.#beginning > 0) this.#arrived.add(name);
    this.#kept?.add(name);
    if (this.#kept !== undefined && this.#kept.size > MAX_TOPICS) this.#kept = undefined;
  }

  /** Adds an event that may have arrived during the first listing, which shows it as an old one. */
  overtaken(name: string): void {
    if (this.#beginning > 0) this.#overtaken.push(name);
  }

  /**
   * Records that all events that arrived before a moment have been added. Resolves when the file is written, if it is
   * time for that.
   */
  async settled(moment: string): Promise<void> {
    if (this.#kept === undefined || performance.now() < this.#writeAt) return;
    this.#writeAt = performance.now() + WRITE_PERIOD_MS;
    await writeLatest(this.#records.path, moment, [...this.#kept.names]);
  }

  /**
   * Begins a subscription.
   *
   * @param subscription the subscription
   * @param isStoredOnly whether it returns no live events
   * @throws {BusError} If the directory cannot be read.
   */
  async begin(subscription: DirectorySubscription, isStoredOnly: boolean): Promise<void> {
    this.#beginning++;
    try {
      await (isStoredOnly ? this.#beginStored(subscription) : this.#beginLive(subscription));
    } finally {
      if (--this.#beginning === 0) {
        this.#arrived = new LatestNames();
        this.#overtaken = [];
        this.#seen = new Map();
        this.#stored = undefined;
      }
    }
  }

  /** Begins a subscription that returns no live events. So its events must be exact. */
  async #beginStored(subscription: DirectorySubscription): Promise<void> {
    const { path } = this.#records;
    let known: readonly string[] | undefined;
    if (this.#kept === undefined) {
      const stored = await (this.#stored ??= readLatest(path));
      if (stored?.isExact()) known = await this.#take(stored.latest).matching(subscription);
    } else if (await this.#follow().catchUp()) {
      known = await this.#kept?.matching(subscription);
    }
    let there = known && await existingEvents(path, known, this.#seen);
    if (there === undefined || there.length !== known?.length) {
      there = await (await this.#list()).matching(subscription);
    }
    subscription.begin({ late: [], rest: there, settled: this.#records.settled });
  }

  /** Begins a subscription with the events that are known. It receives the others after a listing. */
  async #beginLive(subscription: DirectorySubscription): Promise<void> {
    const { path } = this.#records;
    const overtaken = this.#overtaken.length;
    const begin = async (names: readonly string[], isPartial: boolean) => {
      // The subscription reads these in the log.
      const arrived = new Set(subscription.unread);
      const rest = await withoutInSlices(names, arrived);
      subscription.begin({ late: [], rest, settled: this.#records.settled, isPartial });
    };

    let known: readonly string[] | undefined = await this.#kept?.matching(subscription);
    let listing: Promise<LatestNames> | undefined;
    if (known === undefined) {
      // This begins to follow the directory. So no event is missed that arrives while the file is read.
      listing = this.#list();
      listing.catch(() => {});
      const stored = await (this.#stored ??= readLatest(path));
      await stored?.latest.addAll([...this.#arrived.names]);
      known = await stored?.latest.matching(subscription);
    }
    const there = known && await existingEvents(path, known, this.#seen);
    if (there === undefined) return await begin(await (await (listing ?? this.#list())).matching(subscription), false);
    const isPartial = listing !== undefined || there.length !== known?.length;
    await begin(there, isPartial);
    if (!isPartial) return;

    const latest = await (await (listing ?? this.#list())).matching(subscription);
    const isNew = (name: string) => !this.#arrived.reaches(name) && subscription.wants(name);
    const more = new Set([
      ...await filterInSlices(latest, isNew),
      ...this.#overtaken.slice(overtaken).filter((name) => subscription.wants(name)),
    ]);
    for (const name of there) more.delete(name);
    subscription.complete(await sortInSlices([...more]));
  }

  /** Takes over the last events of an exact file. If the directory is followed, they stay in memory. */
  #take(latest: LatestNames): LatestNames {
    if (this.#records.settled === undefined) return latest;
    for (const name of this.#arrived.names) latest.add(name);
    this.#writeAt = 0;
    return this.#kept = latest;
  }

  /** Waits for the next listing, not the current one, and returns the last events that it shows. */
  async #list(): Promise<LatestNames> {
    const listed = await this.#follow().list();
    let latest = this.#listed.get(listed);
    if (latest === undefined) this.#listed.set(listed, latest = this.#keep(listed));
    return await latest;
  }

  async #keep({ names, began }: ListedNames): Promise<LatestNames> {
    const latest = await LatestNames.of(names);
    for (const name of this.#arrived.names) latest.add(name);
    // An empty directory may be a missing one. When it comes back, its events do not arrive again.
    if (latest.size === 0 || latest.size > MAX_TOPICS) return latest;
    this.#kept = latest;
    if (names.length >= LARGE_DIRECTORY) {
      this.#writeAt = 0;
      // A process may exit after its first event.
      await this.settled(began);
    }
    return latest;
  }
}
