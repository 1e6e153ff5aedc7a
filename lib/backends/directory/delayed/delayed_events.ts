/**
 * The delayed events of a directory, in `DIR/later/`. It is laid out as a bus, whose events are dated when they are
 * due. So the payload, the headers and all rules for files are those of any event.
 *
 * @module
 */
import type { Published, PublishOptions } from "../../../core/bus/bus.ts";
import { compareByDueTime, type DelayedEvent, type DelayedEvents } from "../../../core/bus/delayed.ts";
import { isKeyedScheduleId } from "../../../core/bus/publish/recurrence.ts";
import type { EventParts } from "../../../core/event/event.ts";
import { isTimeSliceOver, yieldToEventLoop } from "../../../platform/async/event_loop.ts";
import { wrapError } from "../../../platform/errors/bus_error.ts";
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import { openRegularFile } from "../../../platform/files/regular_file.ts";
import { syncPath } from "../../../platform/files/writer.ts";
import { errorMessage, errorReason } from "../../../platform/runtime/errors.ts";
import { type Clock, systemClock } from "../../../platform/time/clock.ts";
import { parseEpochNs } from "../../../platform/time/parse.ts";
import { EventFiles } from "../event_files.ts";
import { checkSubdirectory, ensureSubdirectory, isNameInUse, type Subdirectory } from "../layout.ts";
import { formatName, mayBeCopiedByLink, mayHaveHeaders, parseName, parseNameTime } from "../name.ts";
import { EventWriter, findOrigin, type Naming } from "../publish/event_writer.ts";
import { RecurringEvents } from "./recurring_events.ts";

/** The delayed events of one directory. */
export class DirectoryDelayedEvents implements DelayedEvents {
  /** The directory `later/` of the bus. */
  readonly path: string;
  /** The recurring events. */
  readonly recurring: RecurringEvents;
  readonly #busPath: string;
  readonly #writer: EventWriter;
  /** The last requested due time, and the unique timestamp assigned to that event. */
  #lastAssigned: { readonly due: string; readonly timeNs: bigint } | undefined;

  /** @param clock returns the time from which recurring events count */
  constructor(busPath: string, clock: Clock = systemClock) {
    this.recurring = new RecurringEvents(busPath, clock);
    this.#busPath = busPath;
    this.path = `${busPath}/later`;
    this.#writer = new EventWriter(this.path, () => {
      // Without `events/`, the directory is not a bus yet, and subscribers would not poll `later/`.
      ensureSubdirectory(busPath, "events");
      ensureSubdirectory(busPath, "later");
    });
  }

  /**
   * Adds an event.
   *
   * @param options The caller has checked them.
   * @throws {Error} If it cannot be written. Then no part of it is left.
   */
  async add(
    topic: string,
    payload: Uint8Array,
    due: string,
    options: PublishOptions,
    naming: Naming = { names: this.generateNames(due, topic, options) },
  ): Promise<Published> {
    const { sync, via, headers } = options;
    const name = await this.#writer.write({ payload, sync, via, headers, ...naming });
    return { id: name, time: parseNameTime(name) };
  }

  /** Yields the names for an event. `due` has the form of `formatTime`. */
  *generateNames(due: string, topic: string, options: PublishOptions): Generator<string, never> {
    let timeNs = this.#lastAssigned?.due === due ? this.#lastAssigned.timeNs + 1n : parseEpochNs(due);
    // Many events may be due at the same second. A growing step finds a free name soon, and hardly changes their order.
    for (let step = 1;; step *= 2) {
      this.#lastAssigned = { due, timeNs };
      yield formatName(timeNs, topic, findOrigin(options));
      timeNs += BigInt(Math.ceil(Math.random() * step));
    }
  }

  /**
   * Lists the events in the order in which they are due.
   *
   * @param onFailure receives the error of a recurring event that cannot be read `@default a warning on the console`
   * @throws {BusError} If the directories cannot be read.
   */
  async list(onFailure = (error: unknown) => console.warn(errorMessage(error))): Promise<DelayedEvent[]> {
    try {
      const events = await this.recurring.list(onFailure);
      for await (const { name: id, isDirectory } of this.statDirectory() ? Deno.readDir(`${this.path}/events`) : []) {
        const parsed = isDirectory ? undefined : parseName(id);
        if (parsed !== undefined) events.push({ id, ...parsed });
        if (isTimeSliceOver()) await yieldToEventLoop();
      }
      return events.sort(compareByDueTime);
    } catch (error) {
      throw wrapError(
        error,
        `cannot list the delayed events in ${this.#busPath}: ${errorReason(error, this.#busPath)}`,
      );
    }
  }

  async read(id: string): Promise<EventParts | undefined> {
    if (isKeyedScheduleId(id)) return await this.recurring.readEvent(id);
    // Any other id could be a path traversal.
    if (parseName(id) === undefined) return undefined;
    const event = this.statDirectory() === undefined ? "gone" : new EventFiles(this.path).read(id);
    return typeof event === "string" ? undefined : event;
  }

  /**
   * Stats the directory of the delayed events.
   *
   * @returns `undefined` if it is missing
   * @throws {Error} If it is a link or another kind of file.
   */
  statDirectory(): Deno.FileInfo | undefined {
    return ignoreNotFound(() => {
      checkSubdirectory(this.#busPath, "later");
      return checkSubdirectory(this.path, "events");
    });
  }

  async cancel(id: string): Promise<boolean> {
    try {
      if (isKeyedScheduleId(id)) return await this.recurring.cancel(id);
      // Any other id could be a path traversal.
      if (parseName(id) === undefined || !this.#remove("events", id)) return false;
      await syncPath(`${this.path}/events`);
      this.removeSidecars(id);
      return true;
    } catch (error) {
      throw wrapError(error, `cannot cancel the event ${JSON.stringify(id)}: ${errorReason(error, this.#busPath)}`);
    }
  }

  /**
   * Checks that this user may read the headers of an event, if it has some. If this user may not, another user's
   * process has to publish it.
   *
   * @throws {Deno.errors.PermissionDenied} If the headers are not readable.
   */
  checkHeadersReadable(name: string): void {
    const path = `${this.path}/headers/${name}`;
    if (mayHaveHeaders(name) && ignoreNotFound(() => Deno.lstatSync(path))?.isFile) openRegularFile(path).close();
  }

  /** Removes the sidecar files of an event that has left `later/`. Prune removes any leftovers. */
  removeSidecars(name: string): void {
    try {
      if (!mayHaveHeaders(name) || isNameInUse(this.path, name)) return;
      if (mayBeCopiedByLink(name)) this.#remove("via", name);
      this.#remove("headers", name);
    } catch {
      // They may belong to another user.
    }
  }

  /** Removes a file. Returns whether it was there. */
  #remove(subdirectory: Subdirectory, name: string): boolean {
    return ignoreNotFound(() => {
      checkSubdirectory(this.#busPath, "later");
      checkSubdirectory(this.path, subdirectory);
      Deno.removeSync(`${this.path}/${subdirectory}/${name}`);
      return true;
    }) ?? false;
  }
}
