/**
 * The delayed events of a directory, in `DIR/later/`. It is laid out as a bus, whose events are dated when they are
 * due. So the payload, the headers and all rules for files are those of any event.
 *
 * @module
 */
import type { PublishOptions } from "../../../bus/bus.ts";
import { byDueTime, type DelayedEvent, type DelayedEvents } from "../../../bus/delayed.ts";
import { BusError } from "../../../bus/errors.ts";
import type { EventParts } from "../../../bus/event/event.ts";
import { momentOf } from "../../../bus/event/parse_time.ts";
import { type Clock, formatTime, systemClock } from "../../../bus/event/time.ts";
import { isRecurringId } from "../../../bus/recurrence.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { openPlain } from "../../../internal/files/plain_file.ts";
import { isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { messageOf, reasonOf } from "../../../internal/errors.ts";
import { EventFiles } from "../event_files.ts";
import { formatName, isLinked, mayHaveHeaders, parseName } from "../name.ts";
import { checkPart, makePart, type Part } from "../layout.ts";
import { type DirectoryPublished, originOf, publishFile } from "../publish/publisher.ts";
import { RecurringEvents } from "./recurring_events.ts";

/** The delayed events of one directory. */
export class DirectoryDelayedEvents implements DelayedEvents {
  /** The directory `later/` of the bus. */
  readonly path: string;
  /** Those that recur. */
  readonly recurring: RecurringEvents;
  readonly #bus: string;
  /** The time that was asked for last, and the one that its event got. */
  #last: { readonly due: string; readonly moment: bigint } | undefined;

  /**
   * @param bus the directory of the bus
   * @param clock returns the time from which recurring events count
   */
  constructor(bus: string, clock: Clock = systemClock) {
    this.recurring = new RecurringEvents(bus, clock);
    this.#bus = bus;
    this.path = `${bus}/later`;
  }

  /**
   * Adds an event.
   *
   * @param topic of the event, which has been checked
   * @param payload of the event
   * @param due when to publish it, in the form of `formatTime`
   * @param options of the event, which have been checked
   * @throws {Error} If it cannot be written. Then no part of it is left.
   */
  add(topic: string, payload: Uint8Array, due: string, options: PublishOptions): DirectoryPublished {
    // Without `events/`, the directory is not a bus yet, and subscribers would not look into `later/`.
    makePart(this.#bus, "events");
    makePart(this.#bus, "later");
    for (const part of ["tmp", "events"] as const) makePart(this.path, part);
    using parent = options.sync ? Deno.openSync(`${this.#bus}/..`) : undefined;
    let moment = this.#last?.due === due ? this.#last.moment + 1n : momentOf(due);
    // Many events may be due at the same second. A growing step finds a free name soon, and hardly changes their order.
    for (let step = 1;; step *= 2) {
      const name = formatName(moment, topic, originOf(options));
      if (publishFile(this.path, name, payload, options)) {
        this.#last = { due, moment };
        parent?.syncSync();
        return { id: name, time: formatTime(moment), isNew: false };
      }
      moment += BigInt(Math.ceil(Math.random() * step));
    }
  }

  /**
   * Lists the events in the order in which they are due.
   *
   * @param onFailure receives the error of a recurring event that cannot be read `@default a warning on the console`
   * @throws {BusError} If the directories cannot be read.
   */
  async list(onFailure = (error: unknown) => console.warn(messageOf(error))): Promise<DelayedEvent[]> {
    try {
      const events = await this.recurring.list(onFailure);
      for await (const { name: id, isDirectory } of this.look() ? Deno.readDir(`${this.path}/events`) : []) {
        const parsed = isDirectory ? undefined : parseName(id);
        if (parsed !== undefined) events.push({ id, ...parsed });
        if (isTurnOver()) await yieldToEventLoop();
      }
      return events.sort(byDueTime);
    } catch (error) {
      throw new BusError(`cannot list the delayed events in ${this.#bus}: ${reasonOf(error, this.#bus)}`, {
        cause: error,
      });
    }
  }

  // deno-lint-ignore require-await -- so that an error becomes a rejection
  async read(id: string): Promise<EventParts | undefined> {
    const event = this.look() === undefined ? "gone" : new EventFiles(this.path).read(id);
    return typeof event === "string" ? undefined : event;
  }

  /**
   * Looks at the directory of the delayed events.
   *
   * @returns `undefined` if it is missing
   * @throws {Error} If it is a link or another kind of file.
   */
  look(): Deno.FileInfo | undefined {
    return unlessMissing(() => {
      checkPart(this.#bus, "later");
      return checkPart(this.path, "events");
    });
  }

  // deno-lint-ignore require-await -- so that an error becomes a rejection
  async cancel(id: string): Promise<boolean> {
    try {
      if (isRecurringId(id)) return this.recurring.cancel(id);
      // Another text could lead out of the directory.
      if (parseName(id) === undefined || !this.#remove("events", id)) return false;
      this.removeBeside(id);
      return true;
    } catch (error) {
      throw new BusError(`cannot cancel the event ${JSON.stringify(id)}: ${reasonOf(error, this.#bus)}`, {
        cause: error,
      });
    }
  }

  /**
   * Checks that this user may read the headers of an event, if it has some. If this user may not, another user's
   * process has to publish it.
   *
   * @throws {Deno.errors.PermissionDenied} If not.
   */
  checkHeaders(name: string): void {
    const path = `${this.path}/headers/${name}`;
    if (mayHaveHeaders(name) && unlessMissing(() => Deno.lstatSync(path))?.isFile) openPlain(path).close();
  }

  /** Removes the files that accompanied an event, after the event itself. Prune removes those that stay. */
  removeBeside(name: string): void {
    try {
      if (isLinked(name)) this.#remove("via", name);
      if (mayHaveHeaders(name)) this.#remove("headers", name);
    } catch {
      // They may belong to another user.
    }
  }

  /** Removes a file. Returns whether it was there. */
  #remove(part: Part, name: string): boolean {
    return unlessMissing(() => {
      checkPart(this.#bus, "later");
      checkPart(this.path, part);
      Deno.removeSync(`${this.path}/${part}/${name}`);
      return true;
    }) ?? false;
  }
}
