/**
 * The recurring events of a directory. Each has a directory in `DIR/later/recurring/`, named by its id:
 *
 * ```
 * event.json      the event with its expression and zone, as a line of `ollie pub --json`
 * last-CLAIM      an empty file, whose name has the time of the last occurrence
 * CLAIM.payload   that occurrence, until a rename publishes it as any delayed event
 * CLAIM.json      its topic and headers
 * since-TIME      an empty file: when a process found the last occurrence in the future
 * ```
 *
 * When an occurrence is due, each process writes it under a claim of its own, and renames `last-OLD` to `last-CLAIM`.
 * That succeeds in one process only, since no name is used twice. Any process may then publish the occurrence. So a
 * process holds no lock, may be killed or stopped anywhere, and never searches `events/` for a published occurrence.
 *
 * If the last occurrence is in the future, the schedule goes on from `since-TIME`. The claim stays, since it may be the
 * current clock that is wrong, as after a boot without a battery. Once the clock is corrected, the claim applies again.
 *
 * Cancelling renames the whole directory. After that, each step of an occurrence fails.
 *
 * Each rename comes after the syncs of the files that it commits, so a power cut is like a kill.
 *
 * @module
 */
import type { Published, PublishOptions } from "../../../core/bus/bus.ts";
import type { DelayedEvent } from "../../../core/bus/delayed.ts";
import { createUnreadableScheduleError, loadCronSchedule } from "../../../core/bus/publish/cron_schedule.ts";
import { type EventLine, parseEventLine } from "../../../core/bus/publish/json_line.ts";
import { deriveScheduleId, isKeyedScheduleId, type Recurrence } from "../../../core/bus/publish/recurrence.ts";
import type { EventParts } from "../../../core/event/event.ts";
import { MAX_PAYLOAD_BYTES } from "../../../core/event/limits.ts";
import { checkTopic } from "../../../core/event/topic.ts";
import { isTimeSliceOver, yieldToEventLoop } from "../../../platform/async/event_loop.ts";
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import { isSharedDirectory, readRegularFile } from "../../../platform/files/regular_file.ts";
import {
  copyPermissions,
  createFile,
  createSyncedFile,
  generateTemporaryPath,
  inheritPermissions,
  removeQuietly,
  syncIfReadable,
  syncPath,
} from "../../../platform/files/writer.ts";
import { hasCode } from "../../../platform/runtime/errors.ts";
import { type Clock, formatEpochMs, formatTime, MAX_SKEW_MS, parseEpochMs } from "../../../platform/time/clock.ts";
import { checkSubdirectory, ensureSubdirectory, readSmallDirectory } from "../layout.ts";

const EVENT_FILE = "event.json";
const LAST_CLAIM_PATTERN = /^last-(\d{15}-[0-9a-f-]{36})$/;
const SINCE_PATTERN = /^since-(\d{1,15})$/;

/** Maximum bytes of a file with an event: its payload in base64, and its headers. */
const MAX_EVENT_FILE_BYTES = 2 * MAX_PAYLOAD_BYTES;

/** The content of `event.json`. Its `time` is when it got its expression and zone. */
type StoredEvent = EventLine & Recurrence & { readonly time: string };

/** A recurring event, as its files were at one moment. */
interface SeriesSnapshot {
  readonly event: StoredEvent;
  /** The files in its directory. */
  readonly files: readonly string[];
  /** The claim of the last occurrence. */
  readonly claim: string;
  /** When the next occurrence is due. */
  readonly nextDue: string;
}

/** An occurrence that has been claimed, and not published yet. */
export interface Occurrence extends Pick<EventLine, "topic" | "headers" | "via"> {
  /** Checks that no link leads to the file with its payload, and returns its path. */
  readonly resolvePayloadPath: () => string;
}

/** The recurring events of one directory. */
export class RecurringEvents {
  readonly #busPath: string;
  readonly #laterPath: string;
  readonly #path: string;
  readonly #clock: Clock;

  constructor(busPath: string, clock: Clock) {
    this.#busPath = busPath;
    this.#laterPath = `${busPath}/later`;
    this.#path = `${this.#laterPath}/recurring`;
    this.#clock = clock;
  }

  /**
   * Adds an event, or replaces the one with the same id.
   *
   * @param topic The caller has checked it.
   * @param options The caller has checked them. They include the recurrence.
   * @returns its id, and when it is due next
   * @throws {RefusedEventError} If the expression or the zone is invalid.
   * @throws {Error} If it cannot be written.
   */
  async add(topic: string, payload: Uint8Array, options: PublishOptions & Recurrence): Promise<Published> {
    const { cron, timeZone, headers, via } = options;
    const schedule = await loadCronSchedule(topic, options);
    const id = await deriveScheduleId(topic, payload, options);
    // Without `events/`, the directory is not a bus yet, and subscribers would not poll `later/`.
    ensureSubdirectory(this.#busPath, "events");
    ensureSubdirectory(this.#busPath, "later");
    ensureSubdirectory(this.#laterPath, "recurring");
    const existing = await this.#read(id);
    // A deployment that runs during a downtime must not drop the occurrence that was missed.
    const sameSchedule = existing?.event.cron === cron && existing.event.timeZone === timeZone ? existing : undefined;
    const time = sameSchedule?.event.time ?? formatTime(this.#clock());
    const line = JSON.stringify({ topic, cron, tz: timeZone, time, headers, via, payload_base64: payload.toBase64() });
    while (!await this.#store(id, `${line}\n`));
    await syncPath(this.#path);
    return { id, time: sameSchedule?.nextDue ?? formatEpochMs(schedule.next(parseEpochMs(time))) };
  }

  /** Stores an event with one rename. Returns `false` if another process has created its directory meanwhile. */
  async #store(id: string, line: string): Promise<boolean> {
    // The last rename changes the time of `recurring/`, so running processes list it again.
    const [file, directory] = [generateTemporaryPath(EVENT_FILE), generateTemporaryPath(id)];
    const path = (...names: string[]) => [this.#path, ...names].join("/");
    try {
      const permissions = inheritPermissions(checkSubdirectory(this.#laterPath, "recurring"), "file");
      await createSyncedFile(path(file), line, permissions);
      if (this.#statEventDirectory(id) !== undefined && tryRename(path(file), path(id, EVENT_FILE))) {
        await syncIfReadable(path(id));
        return true;
      }
      ensureSubdirectory(this.#laterPath, `recurring/${directory}`);
      Deno.renameSync(path(file), path(directory, EVENT_FILE));
      createFile(path(directory, `last-${createClaimName(0)}`), "", permissions).close();
      await syncPath(path(directory));
      Deno.renameSync(path(directory), path(id));
      return true;
    } catch (error) {
      if (hasCode(error, "ENOTEMPTY")) return false;
      throw error;
    } finally {
      for (const name of [file, directory]) removeQuietly(path(name));
    }
  }

  /**
   * Stats the directory of the recurring events. Its mtime changes when one is added, replaced or cancelled.
   *
   * @returns `undefined` if it is missing
   * @throws {Error} If it is a link or another kind of file.
   */
  statDirectory(): Deno.FileInfo | undefined {
    return ignoreNotFound(() => {
      checkSubdirectory(this.#busPath, "later");
      return checkSubdirectory(this.#laterPath, "recurring");
    });
  }

  /**
   * Lists the events, in no order.
   *
   * @param onFailure receives the error of an event that cannot be read, which must not hide the others
   */
  async list(onFailure: (error: unknown) => void): Promise<DelayedEvent[]> {
    const events: DelayedEvent[] = [];
    if (this.statDirectory() === undefined) return events;
    for await (const { name: id } of Deno.readDir(this.#path)) {
      try {
        const series = isKeyedScheduleId(id) ? await this.#read(id) : undefined;
        if (series === undefined) continue;
        const { event: { topic, cron, timeZone }, claim, nextDue } = series;
        const hasPendingOccurrence = ignoreNotFound(() =>
          Deno.lstatSync(`${this.#path}/${id}/${claim}.payload`)
        ) !== undefined;
        events.push({
          id,
          time: hasPendingOccurrence ? formatEpochMs(parseInt(claim)) : nextDue,
          topic,
          cron,
          timeZone,
        });
      } catch (error) {
        onFailure(error);
      }
      if (isTimeSliceOver()) await yieldToEventLoop();
    }
    return events;
  }

  /** Reads the next occurrence of an event. Returns `undefined` if the event is missing. */
  async readEvent(id: string): Promise<EventParts | undefined> {
    const series = await this.#read(id);
    if (series === undefined) return undefined;
    const { topic, payload, headers, via } = series.event;
    const bytes = typeof payload === "string" ? new TextEncoder().encode(payload) : payload;
    return { id, time: series.nextDue, topic, payload: bytes, headers, via };
  }

  /** Cancels an event, also an occurrence of it that has been claimed. Returns whether it was there. */
  async cancel(id: string): Promise<boolean> {
    const trashPath = generateTemporaryPath(`${this.#path}/${id}`);
    if (this.statDirectory() === undefined || !tryRename(`${this.#path}/${id}`, trashPath)) return false;
    await syncPath(this.#path);
    removeQuietly(trashPath);
    return true;
  }

  /**
   * Claims an occurrence of an event if one is due. It replaces all missed occurrences, including one that a killed
   * process has claimed.
   *
   * @param publish receives the pending occurrence, whichever process has claimed it
   * @returns when the next one is due; `undefined` if the event has been cancelled
   */
  async advance(id: string, publish: (occurrence: Occurrence) => Promise<void>): Promise<string | undefined> {
    const before = await this.#read(id);
    const now = formatTime(this.#clock());
    const isDue = before !== undefined && before.nextDue <= now;
    if (isDue) await this.#claim(id, before, now);
    const series = isDue ? await this.#read(id) : before;
    if (series === undefined) return undefined;
    const { claim, nextDue } = series;
    const path = `${this.#path}/${id}/${claim}.payload`;
    const head = ignoreNotFound(() =>
      Deno.lstatSync(path).isFile ? this.#readEventLine(id, `${claim}.json`) : undefined
    );
    const resolvePayloadPath = () => {
      this.#statEventDirectory(id);
      return path;
    };
    if (head !== undefined) {
      await publish({ resolvePayloadPath, topic: head.topic, headers: head.headers, via: head.via });
    }
    return nextDue;
  }

  /** Claims an occurrence, unless another process is faster or has cancelled the event. */
  async #claim(id: string, { event, files, claim: lastClaim }: SeriesSnapshot, now: string): Promise<void> {
    const { topic, payload, headers, via } = event;
    const path = (name: string) => `${this.#path}/${id}/${name}`;
    const claim = createClaimName(parseEpochMs(now));
    try {
      // A process with more rights must not show a private event to other users.
      const permissions = copyPermissions(Deno.lstatSync(path(EVENT_FILE)));
      await Promise.all([
        createSyncedFile(path(`${claim}.payload`), payload, permissions),
        createSyncedFile(path(`${claim}.json`), JSON.stringify({ topic, headers, via, payload: "" }), permissions),
        syncPath(path(".")),
      ]);
      if (this.#statEventDirectory(id) === undefined) return;
      Deno.renameSync(path(`last-${lastClaim}`), path(`last-${claim}`));
    } catch (error) {
      for (const extension of ["payload", "json"]) removeQuietly(path(`${claim}.${extension}`));
      if (error instanceof Deno.errors.NotFound) return;
      throw error;
    }
    // These files were there before the rename, so their claims can never succeed.
    for (const name of files) if (name !== EVENT_FILE) removeQuietly(path(name));
    await syncIfReadable(path("."));
  }

  /**
   * Reads an event. Returns `undefined` if it is missing.
   *
   * @throws {BusError} If it cannot be read.
   */
  async #read(id: string): Promise<SeriesSnapshot | undefined> {
    const directory = this.#statEventDirectory(id);
    if (directory === undefined) return undefined;
    try {
      // Read the claim first. If the event is cancelled and added again meanwhile, the old claim fails.
      const files = readSmallDirectory(`${this.#path}/${id}`).map(({ name }) => name);
      const event = this.#readEventLine(id, EVENT_FILE);
      const { cron, timeZone, time } = event;
      if (cron === undefined || timeZone === undefined || time === undefined) {
        throw new Error(`${EVENT_FILE} lacks "cron", "tz" or "time"`);
      }
      const schedule = await loadCronSchedule(event.topic, { cron, timeZone });
      // A listing during a rename may show both names.
      const claim = files.flatMap((name) => LAST_CLAIM_PATTERN.exec(name)?.[1] ?? []).sort().at(-1);
      if (claim === undefined) throw new Error("the file with its last occurrence is missing");
      const nextDue = formatEpochMs(schedule.next(this.#findStart(id, parseEpochMs(time), parseInt(claim), files)));
      return { event: { ...event, cron, timeZone, time }, files, claim, nextDue };
    } catch (error) {
      if (this.#statEventDirectory(id)?.ino !== directory.ino) return undefined;
      throw createUnreadableScheduleError(id, this.#busPath, error);
    }
  }

  /**
   * Returns the moment after which the next occurrence is due, in milliseconds since 1970.
   *
   * @param addedAt when the event got its expression
   * @param claimedAt when it last occurred; 0 if it has not
   */
  #findStart(id: string, addedAt: number, claimedAt: number, files: readonly string[]): number {
    const now = Number(this.#clock() / 1_000_000n);
    const isPlausible = (time: number) => time <= now + MAX_SKEW_MS;
    if (isPlausible(claimedAt) && isPlausible(addedAt)) {
      // A stale `since-TIME` file must not apply to a later clock error.
      for (const name of files) if (SINCE_PATTERN.test(name)) removeQuietly(`${this.#path}/${id}/${name}`);
      return Math.max(addedAt, claimedAt);
    }
    if (isPlausible(claimedAt) && claimedAt > 0) return claimedAt;
    const recorded = files.map((name) => Number(SINCE_PATTERN.exec(name)?.[1])).filter(isPlausible);
    if (recorded.length > 0) return Math.max(...recorded);
    // The clock was corrected a while before this process noticed it.
    const since = Math.max(isPlausible(addedAt) ? addedAt : 0, now - MAX_SKEW_MS);
    try {
      const permissions = inheritPermissions(checkSubdirectory(this.#laterPath, `recurring/${id}`), "file");
      createFile(`${this.#path}/${id}/since-${since}`, "", permissions).close();
    } catch {
      // This process may only read, or another one was faster.
    }
    return since;
  }

  #readEventLine(id: string, name: string): EventLine {
    const directory = this.#statEventDirectory(id);
    if (directory === undefined) throw new Deno.errors.NotFound(`${id} has been cancelled`);
    const bytes = readRegularFile(`${this.#path}/${id}/${name}`, isSharedDirectory(directory), MAX_EVENT_FILE_BYTES);
    const event = parseEventLine(new TextDecoder().decode(bytes));
    checkTopic(event.topic);
    return event;
  }

  /** Checks that no link leads to the directory of an event. Returns `undefined` if it is missing. */
  #statEventDirectory(id: string): Deno.FileInfo | undefined {
    return this.statDirectory() && ignoreNotFound(() => checkSubdirectory(this.#laterPath, `recurring/${id}`));
  }
}

/** Returns a name that no other claim has. It begins with a time in milliseconds, by which claims sort. */
function createClaimName(milliseconds: number): string {
  return `${String(milliseconds).padStart(15, "0")}-${crypto.randomUUID()}`;
}

/** Renames a file. Returns `false` if it is missing, or its new directory is. */
function tryRename(from: string, to: string): boolean {
  return ignoreNotFound(() => {
    Deno.renameSync(from, to);
    return true;
  }) ?? false;
}
