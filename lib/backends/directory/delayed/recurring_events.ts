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
 * If the last occurrence is in the future, the schedule goes on from `since-TIME`. The claim stays, since it may be the current clock that is wrong, as after a boot without a battery. Once the clock is corrected, the claim applies again.
 *
 * Cancelling renames the whole directory. After that, each step of an occurrence fails.
 *
 * Each rename comes after the syncs of the files that it commits, so a power cut is like a kill.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../../async/event_loop.ts";
import type { Published, PublishOptions } from "../../../bus/bus.ts";
import type { DelayedEvent } from "../../../bus/delayed.ts";
import { type EventLine, parseEventLine } from "../../../bus/publish/json_line.ts";
import { isRecurringId, type Recurrence, recurringIdOf, scheduleOf } from "../../../bus/publish/recurrence.ts";
import { BusError } from "../../../errors/bus_error.ts";
import { toErrorCode } from "../../../errors/error_code.ts";
import { MAX_PAYLOAD_BYTES } from "../../../event/event.ts";
import { checkTopic } from "../../../event/topic.ts";
import { unlessMissing } from "../../../files/paths.ts";
import { isSharedDirectory, readPlain } from "../../../files/plain_file.ts";
import {
  copyPermissions,
  createFile,
  discard,
  inheritPermissions,
  storeFile,
  syncIfReadable,
  syncPath,
  temporaryPath,
} from "../../../files/writer.ts";
import { hasCode, reasonOf } from "../../../runtime/errors.ts";
import { type Clock, formatTime, MAX_SKEW_MS, millisecondsOf, timeAt } from "../../../time/clock.ts";
import { checkPart, fewFilesIn, makePart } from "../layout.ts";

const EVENT = "event.json";
const LAST = /^last-(\d{15}-[0-9a-f-]{36})$/;
const SINCE = /^since-(\d{1,15})$/;

/** Maximum bytes of a file with an event: its payload in base64, and its headers. */
const MAX_BYTES = 2 * MAX_PAYLOAD_BYTES;

/** The content of `event.json`. Its `time` is when it got its expression and zone. */
type StoredEvent = EventLine & Recurrence & { readonly time: string };

/** A recurring event, as its files were at one moment. */
interface Series {
  readonly event: StoredEvent;
  /** The files in its directory. */
  readonly files: readonly string[];
  /** The claim of the last occurrence. */
  readonly claim: string;
  /** When the next occurrence is due. */
  readonly next: string;
}

/** An occurrence that has been claimed, and not published yet. */
export interface Occurrence extends Pick<EventLine, "topic" | "headers" | "via"> {
  /** Checks that no link leads to the file with its payload, and returns its path. */
  readonly locate: () => string;
}

/** The recurring events of one directory. */
export class RecurringEvents {
  readonly #bus: string;
  readonly #later: string;
  readonly #path: string;
  readonly #clock: Clock;

  /**
   * @param bus the directory of the bus
   * @param clock returns the time
   */
  constructor(bus: string, clock: Clock) {
    this.#bus = bus;
    this.#later = `${bus}/later`;
    this.#path = `${this.#later}/recurring`;
    this.#clock = clock;
  }

  /**
   * Adds an event, or replaces the one with the same id.
   *
   * @param topic of the event, which has been checked
   * @param payload of the event
   * @param options of the event, which have been checked, with its recurrence
   * @returns its id, and when it is due next
   * @throws {RefusedEventError} If the expression or the zone is invalid.
   * @throws {Error} If it cannot be written.
   */
  async add(topic: string, payload: Uint8Array, options: PublishOptions & Recurrence): Promise<Published> {
    const { cron, timeZone, headers, via } = options;
    const schedule = await scheduleOf(topic, options);
    const id = await recurringIdOf(topic, payload, options);
    // Without `events/`, the directory is not a bus yet, and subscribers would not poll `later/`.
    makePart(this.#bus, "events");
    makePart(this.#bus, "later");
    makePart(this.#later, "recurring");
    const old = await this.#read(id);
    // A deployment that runs during a downtime must not drop the occurrence that was missed.
    const kept = old?.event.cron === cron && old.event.timeZone === timeZone ? old : undefined;
    const time = kept?.event.time ?? formatTime(this.#clock());
    const line = JSON.stringify({ topic, cron, tz: timeZone, time, headers, via, payload_base64: payload.toBase64() });
    while (!await this.#store(id, `${line}\n`));
    await syncPath(this.#path);
    return { id, time: kept?.next ?? timeAt(schedule.next(millisecondsOf(time))) };
  }

  /** Stores an event with one rename. Returns `false` if another process has created its directory meanwhile. */
  async #store(id: string, line: string): Promise<boolean> {
    // The last rename changes the time of `recurring/`, so running processes list it again.
    const [file, directory] = [temporaryPath(EVENT), temporaryPath(id)];
    const path = (...names: string[]) => [this.#path, ...names].join("/");
    try {
      const permissions = inheritPermissions(checkPart(this.#later, "recurring"), "file");
      await storeFile(path(file), line, permissions);
      if (this.#check(id) !== undefined && renamed(path(file), path(id, EVENT))) {
        await syncIfReadable(path(id));
        return true;
      }
      makePart(this.#later, `recurring/${directory}`);
      Deno.renameSync(path(file), path(directory, EVENT));
      createFile(path(directory, `last-${newClaim(0)}`), "", permissions).close();
      await syncPath(path(directory));
      Deno.renameSync(path(directory), path(id));
      return true;
    } catch (error) {
      if (hasCode(error, "ENOTEMPTY")) return false;
      throw error;
    } finally {
      for (const name of [file, directory]) discard(path(name));
    }
  }

  /**
   * Stats the directory of the recurring events. Its mtime changes when one is added, replaced or cancelled.
   *
   * @returns `undefined` if it is missing
   * @throws {Error} If it is a link or another kind of file.
   */
  look(): Deno.FileInfo | undefined {
    return unlessMissing(() => {
      checkPart(this.#bus, "later");
      return checkPart(this.#later, "recurring");
    });
  }

  /**
   * Lists the events, in no order.
   *
   * @param onFailure receives the error of an event that cannot be read, which must not hide the others
   */
  async list(onFailure: (error: unknown) => void): Promise<DelayedEvent[]> {
    const events: DelayedEvent[] = [];
    if (this.look() === undefined) return events;
    for await (const { name: id } of Deno.readDir(this.#path)) {
      try {
        const series = isRecurringId(id) ? await this.#read(id) : undefined;
        if (series === undefined) continue;
        const { event: { topic, cron, timeZone }, claim, next } = series;
        const isWaiting = unlessMissing(() => Deno.lstatSync(`${this.#path}/${id}/${claim}.payload`)) !== undefined;
        events.push({ id, time: isWaiting ? timeAt(parseInt(claim)) : next, topic, cron, timeZone });
      } catch (error) {
        onFailure(error);
      }
      if (isTurnOver()) await yieldToEventLoop();
    }
    return events;
  }

  /** Cancels an event, also an occurrence of it that has been claimed. Returns whether it was there. */
  async cancel(id: string): Promise<boolean> {
    const cancelled = temporaryPath(`${this.#path}/${id}`);
    if (this.look() === undefined || !renamed(`${this.#path}/${id}`, cancelled)) return false;
    await syncPath(this.#path);
    discard(cancelled);
    return true;
  }

  /**
   * Claims an occurrence of an event if one is due. It replaces all missed occurrences, including one that a killed
   * process has claimed.
   *
   * @param id of the event
   * @param publish receives the pending occurrence, whichever process has claimed it
   * @returns when the next one is due; `undefined` if the event has been cancelled
   */
  async advance(id: string, publish: (occurrence: Occurrence) => Promise<void>): Promise<string | undefined> {
    const before = await this.#read(id);
    const now = formatTime(this.#clock());
    const isDue = before !== undefined && before.next <= now;
    if (isDue) await this.#claim(id, before, now);
    const series = isDue ? await this.#read(id) : before;
    if (series === undefined) return undefined;
    const { claim, next } = series;
    const path = `${this.#path}/${id}/${claim}.payload`;
    const head = unlessMissing(() => Deno.lstatSync(path).isFile ? this.#readLine(id, `${claim}.json`) : undefined);
    const locate = () => {
      this.#check(id);
      return path;
    };
    if (head !== undefined) await publish({ locate, topic: head.topic, headers: head.headers, via: head.via });
    return next;
  }

  /** Claims an occurrence, unless another process is faster or has cancelled the event. */
  async #claim(id: string, { event, files, claim: last }: Series, now: string): Promise<void> {
    const { topic, payload, headers, via } = event;
    const path = (name: string) => `${this.#path}/${id}/${name}`;
    const claim = newClaim(millisecondsOf(now));
    try {
      // A process with more rights must not show a private event to other users.
      const permissions = copyPermissions(Deno.lstatSync(path(EVENT)));
      await Promise.all([
        storeFile(path(`${claim}.payload`), payload, permissions),
        storeFile(path(`${claim}.json`), JSON.stringify({ topic, headers, via, payload: "" }), permissions),
        syncPath(path(".")),
      ]);
      if (this.#check(id) === undefined) return;
      Deno.renameSync(path(`last-${last}`), path(`last-${claim}`));
    } catch (error) {
      for (const ending of ["payload", "json"]) discard(path(`${claim}.${ending}`));
      if (error instanceof Deno.errors.NotFound) return;
      throw error;
    }
    // These files were there before the rename, so their claims can never succeed.
    for (const name of files) if (name !== EVENT) discard(path(name));
    await syncIfReadable(path("."));
  }

  /**
   * Reads an event. Returns `undefined` if it is missing.
   *
   * @throws {BusError} If it cannot be read.
   */
  async #read(id: string): Promise<Series | undefined> {
    const directory = this.#check(id);
    if (directory === undefined) return undefined;
    try {
      // Read the claim first. If the event is cancelled and added again meanwhile, the old claim fails.
      const files = fewFilesIn(`${this.#path}/${id}`).map(({ name }) => name);
      const event = this.#readLine(id, EVENT);
      const { cron, timeZone, time } = event;
      if (cron === undefined || timeZone === undefined || time === undefined) {
        throw new Error(`${EVENT} lacks "cron", "tz" or "time"`);
      }
      const schedule = await scheduleOf(event.topic, { cron, timeZone });
      // A listing during a rename may show both names.
      const claim = files.flatMap((name) => LAST.exec(name)?.[1] ?? []).sort().at(-1);
      if (claim === undefined) throw new Error("the file with its last occurrence is missing");
      const next = timeAt(schedule.next(this.#findStart(id, millisecondsOf(time), parseInt(claim), files)));
      return { event: { ...event, cron, timeZone, time }, files, claim, next };
    } catch (error) {
      if (this.#check(id)?.ino !== directory.ino) return undefined;
      throw new BusError(
        toErrorCode(error),
        `cannot read the recurring event ${id} in ${this.#bus}: ${reasonOf(error, this.#bus)}; ` +
          "to remove it, run ollie later cancel",
        { cause: error },
      );
    }
  }

  /**
   * Returns the moment after which the next occurrence is due, in milliseconds since 1970.
   *
   * @param added when the event got its expression
   * @param claimed when it last occurred; 0 if it has not
   */
  #findStart(id: string, added: number, claimed: number, files: readonly string[]): number {
    const now = Number(this.#clock() / 1_000_000n);
    const isPlausible = (time: number) => time <= now + MAX_SKEW_MS;
    if (isPlausible(claimed) && isPlausible(added)) {
      // A stale `since-TIME` file must not apply to a later clock error.
      for (const name of files) if (SINCE.test(name)) discard(`${this.#path}/${id}/${name}`);
      return Math.max(added, claimed);
    }
    if (isPlausible(claimed) && claimed > 0) return claimed;
    const recorded = files.map((name) => Number(SINCE.exec(name)?.[1])).filter(isPlausible);
    if (recorded.length > 0) return Math.max(...recorded);
    // The clock was corrected a while before this process noticed it.
    const since = Math.max(isPlausible(added) ? added : 0, now - MAX_SKEW_MS);
    try {
      const permissions = inheritPermissions(checkPart(this.#later, `recurring/${id}`), "file");
      createFile(`${this.#path}/${id}/since-${since}`, "", permissions).close();
    } catch {
      // This process may only read, or another one was faster.
    }
    return since;
  }

  #readLine(id: string, name: string): EventLine {
    const directory = this.#check(id);
    if (directory === undefined) throw new Deno.errors.NotFound(`${id} has been cancelled`);
    const bytes = readPlain(`${this.#path}/${id}/${name}`, isSharedDirectory(directory), MAX_BYTES);
    const event = parseEventLine(new TextDecoder().decode(bytes));
    checkTopic(event.topic);
    return event;
  }

  /** Checks that no link leads to the directory of an event. Returns `undefined` if it is missing. */
  #check(id: string): Deno.FileInfo | undefined {
    return this.look() && unlessMissing(() => checkPart(this.#later, `recurring/${id}`));
  }
}

/** Returns a name that no other claim has. It begins with a time in milliseconds, by which claims sort. */
function newClaim(milliseconds: number): string {
  return `${String(milliseconds).padStart(15, "0")}-${crypto.randomUUID()}`;
}

/** Renames a file. Returns `false` if it is missing, or its new directory is. */
function renamed(from: string, to: string): boolean {
  return unlessMissing(() => {
    Deno.renameSync(from, to);
    return true;
  }) ?? false;
}
