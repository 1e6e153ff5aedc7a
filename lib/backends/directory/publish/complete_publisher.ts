/**
 * Publishes into a directory with all options of an event: the time of a copy, a key, a producer, a schedule. `ollie pub`
 * loads it only for these.
 *
 * @module
 */
import type { Published, RawPublishOptions } from "../../../core/bus/bus.ts";
import type { QueueOptions } from "../../../core/bus/publish/batch.ts";
import { MAX_PAYLOAD_BYTES } from "../../../core/event/limits.ts";
import { isTimeSliceOver } from "../../../platform/async/event_loop.ts";
import { equalsBytes } from "../../../platform/encoding/bytes.ts";
import { RefusedEventError } from "../../../platform/errors/bus_error.ts";
import { describeNetworkFileSystem } from "../../../platform/files/network_file_system.ts";
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import { PinnedPath } from "../../../platform/files/pinned_path.ts";
import { readRegularFile } from "../../../platform/files/regular_file.ts";
import { probeUserId } from "../../../platform/files/writer.ts";
import { BoundedMap } from "../../../platform/runtime/bounded_map.ts";
import type { Log } from "../../../platform/runtime/callbacks.ts";
import { isOutOfDescriptors, isWriteRefused } from "../../../platform/runtime/errors.ts";
import { isCorrupt } from "../../../platform/sqlite/sqlite.ts";
import { UnusableDatabaseError } from "../../../platform/sqlite/unusable_database.ts";
import { type Clock, realTime, systemClock } from "../../../platform/time/clock.ts";
import { parseEpochNs } from "../../../platform/time/parse.ts";
import { formatName, ORIGINS } from "../../store/event_name.ts";
import { checkEvent, needsLedger, type NewEvent } from "../../store/ledger.ts";
import { Schedules } from "../../store/schedules.ts";
import { checkSubdirectory, statEvent } from "../layout.ts";
import { SharedDatabase } from "../work/database.ts";
import { CopySeries } from "./copy_series.ts";
import { ABANDONED_FILE_AGE_MS, type EventFile, findOrigin, isBeingWritten } from "./event_writer.ts";
import { DirectoryPublisher, type DirectoryPublisherOptions } from "./publisher.ts";
import { StagedEvents } from "./staged_events.ts";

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
  readonly #copySeries = new CopySeries();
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
    this.schedules = new Schedules({
      name: bus.name,
      clock,
      open: async () => (await database.open())?.sql,
      async openForScheduler() {
        // A subscriber may lack the rights. It or the server reports a directory that cannot be used at all.
        const opened = await database.open().catch((error) => {
          if (isCorrupt(error) || error instanceof UnusableDatabaseError) throw error;
          return undefined;
        });
        if (opened !== undefined) await staged.finish();
        return opened?.sql;
      },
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
   * Begins to publish an event. A copy of an event with the same time, topic and payload is not written again.
   *
   * @throws {RefusedEventError} If the payload is too long, or an option is invalid.
   */
  protected override startPublish(
    topic: string,
    payload: Uint8Array | string,
    options: QueueOptions = {},
  ): Promise<Published> {
    const checked = checkEvent({ topic, payload, options }, this.#clock);
    return this.schedules.storeInOrder(checked, (event) => this.#store(event, options));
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
    const names = this.#chooseNames(event);
    const writing = this.write(topic, payload, { sync, via, headers, isChained }, { names, entry });
    return schedule === undefined ? writing : writing.finally(() => this.schedules.wake());
  }

  #chooseNames(event: NewEvent): EventFile["names"] {
    const { topic, payload, time, schedule } = event;
    // A schedule has no file, but keeps its place in the queue.
    if (schedule !== undefined) return { next: () => ({ done: true, value: schedule.id }) };
    if (time === undefined) return this.generateNames(topic, event);
    if (event.copy) return this.#generateCopyNames(topic, payload, parseEpochNs(time), event);
    return this.#generateBackdatedNames(topic, parseEpochNs(time), event);
  }

  /** Yields the names with a time, or with the next nanoseconds that no event of the topic has. */
  *#generateBackdatedNames(
    topic: string,
    ownTimeNs: bigint,
    options: RawPublishOptions,
  ): Generator<string | undefined, never> {
    this.dates.detectStep();
    const origin = findOrigin(options);
    const series = `${ownTimeNs} ${topic}`;
    const lastNs = this.#shiftedTimes.get(series);
    for (let timeNs = ownTimeNs;; timeNs = lastNs !== undefined && timeNs < lastNs ? lastNs + 1n : timeNs + 1n) {
      const name = formatName(timeNs, topic, origin);
      const otherNames = ORIGINS.filter((other) => other !== origin).map((other) => formatName(timeNs, topic, other));
      // The writer checks the name too, at a higher cost if it is taken. So skip that check if it is probably free.
      const isLikelyFree = lastNs === undefined ? timeNs === ownTimeNs : timeNs === lastNs + 1n;
      const isTaken = [name, ...otherNames].some((name) => this.writer.isStaged(name)) ||
        (isLikelyFree ? otherNames : [name, ...otherNames]).some((name) => statEvent(this.bus.path, name));
      if (isTaken) {
        if (timeNs > (lastNs ?? ownTimeNs) && isTimeSliceOver()) yield undefined;
        continue;
      }
      if (timeNs > ownTimeNs) this.#shiftedTimes.set(series, timeNs);
      yield name;
    }
  }

  /** Yields the names that a copy may have, or returns that of an equal stored event. */
  *#generateCopyNames(
    topic: string,
    payload: Uint8Array,
    originalTimeNs: bigint,
    options: RawPublishOptions,
  ): Generator<string | undefined, string> {
    this.dates.detectStep();
    // The directory may have the event from elsewhere: `ollie pub --json` may have copied it before a link does, or the
    // reverse.
    const origin = findOrigin(options);
    const otherOrigins = ORIGINS.filter((other) => other !== origin);
    // Staging an event costs more than `lstat`. So check the name first, unless the time is probably free.
    let isLikelyFree = !this.#copySeries.has(originalTimeNs, topic);
    const startedAt = realTime.now();
    for (let timeNs = originalTimeNs;;) {
      const name = formatName(timeNs, topic, origin);
      const otherNames = otherOrigins.map((other) => formatName(timeNs, topic, other));
      const spellings = [name, ...otherNames];
      while (spellings.some((name) => this.writer.isStaged(name))) yield undefined;
      if (isLikelyFree && !otherNames.some((name) => statEvent(this.bus.path, name))) yield name;
      const existingNames = spellings.filter((name) => statEvent(this.bus.path, name));
      if (timeNs === originalTimeNs && existingNames.length === 0) this.#copySeries.delete(originalTimeNs, topic);
      const stored = this.#readPayloads(existingNames);
      const [duplicateName] = stored.entries().find(([, other]) => equalsBytes(payload, other)) ?? [];
      if (duplicateName !== undefined) return duplicateName;
      this.#copySeries.extend(originalTimeNs, topic, timeNs, stored);
      if (timeNs === originalTimeNs && stored.size > 0) {
        const { endNs = timeNs + 1n, name } = this.#copySeries.find(originalTimeNs, topic, payload);
        if (name !== undefined && this.#readPayloads([name]).values().some((other) => equalsBytes(payload, other))) {
          return name;
        }
        [timeNs, isLikelyFree] = [endNs, false];
        continue;
      }
      isLikelyFree = existingNames.length === 0;
      let writerState = isLikelyFree
        ? checkOtherWriter(`${this.bus.path}/tmp/${name}`, realTime.now() - startedAt)
        : "stuck";
      if (writerState === "killed") {
        writerState = "writing";
        this.#removeAbandoned(name).then(() => writerState = "gone", () => writerState = "stuck");
        while (writerState === "writing") yield undefined;
      }
      if (writerState === "stuck") timeNs++;
      // This loop can take long: ten thousand events may have the same time, and each payload may have 10 MiB.
      if (writerState === "writing" || isTimeSliceOver()) yield undefined;
    }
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

  /** Returns the payloads of events by their names. An event that this process cannot read equals no copy. */
  #readPayloads(names: readonly string[]): Map<string, Uint8Array> {
    const payloads = new Map<string, Uint8Array>();
    for (const name of names) {
      try {
        payloads.set(name, readRegularFile(`${this.bus.path}/events/${name}`, true, MAX_PAYLOAD_BYTES));
      } catch (error) {
        if (isOutOfDescriptors(error)) throw error;
      }
    }
    return payloads;
  }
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
