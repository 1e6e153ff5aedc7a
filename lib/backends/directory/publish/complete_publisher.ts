/**
 * Publishes into a directory with all options of an event: the time of a copy, a key, a producer, a schedule. `ollie pub`
 * loads it only for these.
 *
 * @module
 */
import type { Published, RawPublishOptions } from "../../../core/bus/bus.ts";
import type { QueueOptions } from "../../../core/bus/publish/batch.ts";
import { RefusedEventError } from "../../../platform/errors/bus_error.ts";
import { describeNetworkFileSystem } from "../../../platform/files/network_file_system.ts";
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import { PinnedPath } from "../../../platform/files/pinned_path.ts";
import { probeUserId } from "../../../platform/files/writer.ts";
import { BoundedMap } from "../../../platform/runtime/bounded_map.ts";
import type { Log } from "../../../platform/runtime/callbacks.ts";
import { isWriteRefused } from "../../../platform/runtime/errors.ts";
import { isCorrupt } from "../../../platform/sqlite/sqlite.ts";
import { UnusableDatabaseError } from "../../../platform/sqlite/unusable_database.ts";
import { type Clock, realTime, systemClock } from "../../../platform/time/clock.ts";
import { parseEpochNs } from "../../../platform/time/parse.ts";
import {
  adoptRow,
  type Copy,
  findOriginal,
  findRecordedId,
  implyOrigin,
  isCopy,
  type StoredEvents,
} from "../../store/copies.ts";
import { formatName, parseNameTime, SPELLINGS } from "../../store/event_name.ts";
import { checkEvent, needsLedger, type NewEvent } from "../../store/ledger.ts";
import { Schedules } from "../../store/schedules.ts";
import { isUnusedBackup, unmarkBackup } from "../backup/mark.ts";
import { checkSubdirectory, statEvent } from "../layout.ts";
import { SharedDatabase } from "../work/database.ts";
import { ABANDONED_FILE_AGE_MS, chooseSpelling, type EventFile, isBeingWritten } from "./event_writer.ts";
import { DirectoryPublisher, type DirectoryPublisherOptions, type FileParts } from "./publisher.ts";
import { StagedEvents } from "./staged_events.ts";
import { openStoredEvents } from "./stored_events.ts";

/** Maximum time to wait for a process that is alive and writes the same event, in milliseconds. It may be stopped. */
const OTHER_WRITER_TIMEOUT_MS = 10_000;

/** Maximum number of times and topics for which a publisher remembers the last nanosecond that it has given. */
const MAX_SHIFTED_TIMES = 10_000;

/** Publishes into one directory, with all options. Only an event that needs the ledger opens the database. */
export class CompletePublisher extends DirectoryPublisher {
  readonly database: SharedDatabase;
  readonly schedules: Schedules;
  readonly #staged: StagedEvents;
  readonly #clock: Clock;
  readonly #stored: StoredEvents;
  /** The search for the ledger at the first copy, which may repeat an event that only the ledger can find. */
  #ledgerSearch: "running" | "done" | undefined;
  /** The last nanosecond that stood in for a time and topic, so that each row of an import need not try all others. */
  readonly #shiftedTimes = new BoundedMap<string, bigint>(MAX_SHIFTED_TIMES);

  constructor(path: string | PinnedPath, options: DirectoryPublisherOptions & { readonly log?: Log } = {}) {
    const { clock = systemClock, log } = options;
    const bus = PinnedPath.from(path);
    const database = new SharedDatabase(bus, { log });
    const staged = new StagedEvents(database, clock);
    super(bus, options, staged);
    this.database = database;
    this.#staged = staged;
    this.#clock = clock;
    this.#stored = openStoredEvents(bus.path);
    this.schedules = new Schedules({
      name: bus.name,
      clock,
      open: async () => (await database.open())?.sql,
      activateBackup: () => Promise.resolve(unmarkBackup(bus.path)),
      async openForScheduler() {
        if (isUnusedBackup(bus.path)) return undefined;
        // A subscriber may lack the rights. It or the server reports a directory that cannot be used at all.
        const opened = await database.open().catch((error) => {
          if (isCorrupt(error) || error instanceof UnusableDatabaseError) throw error;
          return undefined;
        });
        if (opened !== undefined) await staged.finish();
        return opened?.sql;
      },
      listStagedTopics: (sql) => staged.listTopics(sql),
      checkPublished: () => staged.checkFinished(),
      async change(change) {
        const opened = await database.create();
        return await opened.changeJobs(() => change(opened.sql), true);
      },
      // The scheduler's own copy of the event is gone after this, whatever the default of the bus is.
      publish: (event) => this.#store({ ...event, sync: true }),
      toBusError: (action, error) => database.toBusError(action, error),
    });
  }

  /**
   * Begins to publish an event. A copy of a stored event is not written again.
   *
   * @throws {RefusedEventError} If the payload is too long, or an option is invalid.
   */
  protected override startPublish(
    topic: string,
    payload: Uint8Array | string,
    options: QueueOptions = {},
  ): Promise<Published> {
    const checked = checkEvent({ topic, payload, options }, this.#clock);
    return this.schedules.storeInOrder(
      checked,
      (event) => this.#store(isCopy(event) ? adoptRow(event, this.#stored) : event, options),
    );
  }

  #store(event: NewEvent, { isChained }: QueueOptions = {}): Promise<Published> {
    const { topic, payload, sync, via, headers, schedule } = event;
    const entry = needsLedger(event) ? event : undefined;
    if (entry !== undefined && this.database.isOnNetwork) {
      const action = `publish ${JSON.stringify(topic)} with a key or a schedule to ${this.bus.name}`;
      throw new RefusedEventError(`cannot ${action}: ${describeNetworkFileSystem(this.bus.name)}`, {
        code: "unsupported",
      });
    }
    const options = { sync, via, headers, isChained, entry };
    const writing = this.write(topic, payload, options, (parts) => this.#chooseNames(event, parts));
    return schedule === undefined ? writing : writing.finally(() => this.schedules.wake());
  }

  #chooseNames(event: NewEvent, parts: FileParts): EventFile["names"] {
    const { topic, time, schedule } = event;
    // A schedule has no file, but keeps its place in the queue.
    if (schedule !== undefined) return { next: () => ({ done: true, value: schedule.id }) };
    if (time === undefined) return this.generateNames(topic, event);
    if (isCopy(event)) return this.#generateCopyNames(event, parts);
    return this.#generateBackdatedNames(topic, parseEpochNs(time), event);
  }

  /** Yields the names with a time, or with the next nanoseconds that no event of the topic has. */
  *#generateBackdatedNames(topic: string, timeNs: bigint, options: RawPublishOptions): Generator<string, never> {
    this.dates.detectStep();
    if (!this.#isTaken(timeNs, topic)) yield formatName(timeNs, topic, chooseSpelling(options));
    return yield* this.#generateShiftedNames(topic, timeNs, options);
  }

  /** @param takenNs a later time that stands in for the event's own */
  *#generateShiftedNames(
    topic: string,
    ownTimeNs: bigint,
    options: RawPublishOptions,
    takenNs = ownTimeNs,
  ): Generator<string, never> {
    const series = `${ownTimeNs} ${topic}`;
    for (;;) {
      const timeNs = findFreeTime(this.#shiftedTimes.get(series) ?? takenNs, (timeNs) => this.#isTaken(timeNs, topic));
      this.#shiftedTimes.set(series, timeNs);
      yield formatName(timeNs, topic, chooseSpelling(options));
    }
  }

  #isTaken(timeNs: bigint, topic: string): boolean {
    return listNames(timeNs, topic).some((name) => this.writer.isStaged(name) || statEvent(this.bus.path, name));
  }

  /** Yields the names that a copy may have, or returns that of the stored event with its origin. */
  *#generateCopyNames(copy: NewEvent & Copy, parts: FileParts): Generator<string | undefined, string> {
    if (this.#ledgerSearch === undefined) {
      this.#ledgerSearch = "running";
      // If this copy needs the ledger, the writer reports its failure.
      this.database.open().catch(() => {}).then(() => this.#ledgerSearch = "done");
    }
    while (this.#ledgerSearch === "running") yield undefined;
    this.dates.detectStep();
    const { topic, headers, via } = copy;
    const timeNs = parseEpochNs(copy.origin.time);
    const names = listNames(timeNs, topic);
    const name = formatName(timeNs, topic, chooseSpelling(Object.assign(parts, implyOrigin(copy))));
    const startedAt = realTime.now();
    let recordedId: string | undefined;
    for (let isFirstAttempt = true;; isFirstAttempt = false) {
      while (names.some((name) => this.writer.isStaged(name))) yield undefined;
      const existing = names.filter((name) => statEvent(this.bus.path, name));
      const sql = this.database.current?.sql;
      const original = findOriginal(copy, existing, this.#stored, sql);
      if (original !== undefined) return original.id;
      // A row must not go before earlier ones, into the place of one that has been pruned.
      recordedId = sql && findRecordedId(sql, copy);
      if (existing.length > 0 || recordedId !== undefined) break;
      const temporary = `${this.bus.path}/tmp/${name}`;
      let writerState = isFirstAttempt ? "gone" : checkOtherWriter(temporary, realTime.now() - startedAt);
      if (writerState === "killed") {
        writerState = "writing";
        this.#removeAbandoned(name).then(() => writerState = "gone", () => writerState = "stuck");
        while (writerState === "writing") yield undefined;
      }
      if (writerState === "stuck") break;
      yield writerState === "gone" ? name : undefined;
    }
    // At another time, only the header and the ledger show the origin. A network file system has no ledger.
    Object.assign(parts, { headers, via, entry: this.database.isOnNetwork ? undefined : copy });
    const takenTime = parseNameTime(recordedId ?? "") || copy.origin.time;
    return yield* this.#generateShiftedNames(topic, timeNs, copy, parseEpochNs(takenTime));
  }

  /** Removes the file of a killed process from `tmp/`, unless the ledger has accepted it. Rejects if the file stays. */
  async #removeAbandoned(name: string): Promise<void> {
    const path = `${this.bus.path}/tmp/${name}`;
    if ((await this.#staged.finish()).has(name)) throw new Error(`${path} is staged`);
    // Another process may have taken the name meanwhile.
    if (checkOtherWriter(path, 0) === "killed") ignoreNotFound(() => Deno.removeSync(path));
  }

  /**
   * Opens the files that a publish needs, as far as they exist. A process that may only read the bus needs none.
   *
   * @throws {BusError} If one of them is unusable.
   */
  async checkHealth(): Promise<void> {
    try {
      for (const part of ["tmp", "headers", "via", "work"] as const) {
        ignoreNotFound(() => checkSubdirectory(this.bus.path, part));
      }
      if (!this.database.isOnNetwork) await (await this.database.open())?.checkHealth();
    } catch (error) {
      if (mayPublish(this.bus.path)) throw this.database.toBusError(`use ${this.bus.name}`, error);
    }
  }

  /** Waits for the events that are being written, and closes the database. */
  override async close(): Promise<void> {
    await this.schedules.stop();
    await super.close();
    await this.database[Symbol.asyncDispose]();
  }
}

/** Returns the names that an event with a time and a topic can have. */
function listNames(timeNs: bigint, topic: string): string[] {
  return SPELLINGS.map((spelling) => formatName(timeNs, topic, spelling));
}

/**
 * Returns the end of the taken nanoseconds that follow a time. An import may have taken millions, so this doubles its
 * steps, and then bisects the last one.
 */
function findFreeTime(afterNs: bigint, isTaken: (timeNs: bigint) => boolean): bigint {
  let [taken, free] = [0n, 1n];
  while (isTaken(afterNs + free)) [taken, free] = [free, 2n * free];
  while (free - taken > 1n) {
    const middle = (taken + free) / 2n;
    if (isTaken(afterNs + middle)) taken = middle;
    else free = middle;
  }
  return afterNs + free;
}

/** Whether this process has the right to write an event's file. */
function mayPublish(busPath: string): boolean {
  try {
    const hasTmp = ignoreNotFound(() => checkSubdirectory(busPath, "tmp")) !== undefined;
    probeUserId(hasTmp ? `${busPath}/tmp` : busPath);
    return true;
  } catch (error) {
    return !isWriteRefused(error);
  }
}

/**
 * Checks on another process that writes the same event.
 *
 * @param temporary the path of the file that is being written
 * @param waitedMs how long the caller has waited, in milliseconds
 * @returns `"stuck"` if waiting is of no use
 */
function checkOtherWriter(temporary: string, waitedMs: number): "writing" | "gone" | "killed" | "stuck" {
  const info = ignoreNotFound(() => Deno.lstatSync(temporary));
  if (info === undefined) return "gone";
  if (isBeingWritten(temporary)) return waitedMs < OTHER_WRITER_TIMEOUT_MS ? "writing" : "stuck";
  // A date far in the future is wrong, so do not wait until then.
  if (Math.abs(realTime.dateNow() - (info.mtime?.getTime() ?? 0)) <= ABANDONED_FILE_AGE_MS) {
    // Another user may change the file repeatedly.
    return waitedMs < 2 * ABANDONED_FILE_AGE_MS ? "writing" : "stuck";
  }
  return "killed";
}
