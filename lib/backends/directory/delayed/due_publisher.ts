/**
 * Publishes the delayed events of a directory that are due.
 *
 * One rename moves an event from `later/` into `events/`. So exactly one process publishes it, and a kill at any moment
 * neither loses nor repeats it. The event is dated when it is published, as any other. So no subscriber that resumes
 * can miss it, however late it is.
 *
 * @module
 */
import { formatTime, millisecondsOf, systemClock, type Timer } from "../../../bus/event/time.ts";
import { isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { EventFiles } from "../event_files.ts";
import { formatName, timeOf } from "../name.ts";
import { DirectoryPublisher, originOf } from "../publish/publisher.ts";
import { DirectoryDelayedEvents } from "./delayed_events.ts";
import { SETTLED_MS } from "../layout.ts";

/** Number of failures after which a call publishes no more. Most have the same reason, such as a full disk. */
const MAX_FAILURES = 100;

/** Callbacks of a {@linkcode DuePublisher}. */
export interface DueListener {
  /** An event has been published. Receives its id. */
  readonly onPublished?: (id: string) => void;
  /** An event is due, but cannot be published now. */
  readonly onFailure?: (error: unknown) => void;
}

/** Publishes the delayed events of one directory. */
export class DuePublisher extends DirectoryPublisher {
  /** The delayed events. */
  readonly delayed: DirectoryDelayedEvents;
  readonly #files: EventFiles;
  readonly #listener: DueListener;

  /**
   * @param bus the directory of the bus
   * @param listener receives the results
   */
  constructor(bus: string, listener: DueListener = {}) {
    super(bus);
    this.delayed = new DirectoryDelayedEvents(bus);
    this.#files = new EventFiles(this.delayed.path);
    this.#listener = listener;
  }

  /**
   * Publishes the events that are due. The event loop has its turns.
   *
   * @param names of delayed events, in order; the call removes the names that it has tried to publish
   * @param isCancelled whether to stop early
   * @returns whether each event that is due has been published, by this process or another
   */
  async publishDue(names: string[], isCancelled: () => boolean = () => false): Promise<boolean> {
    let failures = 0;
    let done = 0;
    for (; done < names.length && failures < MAX_FAILURES && !isCancelled(); done++) {
      const name = names[done];
      if (timeOf(name) > formatTime(systemClock())) break;
      try {
        const id = await this.attempt(() => this.#publishNow(name));
        if (id !== undefined) this.#listener.onPublished?.(id);
      } catch (error) {
        failures++;
        this.#listener.onFailure?.(error);
      }
      if (isTurnOver()) await yieldToEventLoop();
    }
    names.splice(0, done);
    return failures === 0;
  }

  /** Publishes an event. Returns its id; `undefined` if another process has published or cancelled it. */
  #publishNow(name: string): string | undefined {
    const path = `${this.delayed.path}/events/${name}`;
    const isThere = () => unlessMissing(() => Deno.lstatSync(path))?.isFile === true;
    // Another user may have put a link to other events in the place of the directory since the listing.
    if (this.delayed.look() === undefined || !isThere()) return undefined;
    try {
      const options = this.#files.readBeside(name);
      if (options.headers === undefined) this.delayed.checkHeaders(name);
      for (;;) {
        // The rest of the name stays as it is: a script may have written any topic.
        const id = formatName(this.nextMoment(), "", originOf(options)) + name.slice(name.indexOf("_") + 1);
        if (!this.publishAs(id, { path }, options)) continue;
        this.delayed.removeBeside(name);
        return id;
      }
    } catch (error) {
      if (error instanceof Deno.errors.NotFound && !isThere()) return undefined;
      throw error;
    }
  }
}

/** Time between two looks at the directory, in milliseconds. */
const LOOK_MS = 1000;

/** Minimum time between two listings, as a multiple of the duration of one. */
const SHARE = 20;

/** Time until events that could not be published are tried again, in milliseconds. */
const RETRY_MS = 5000;

/**
 * Publishes the delayed events of a directory for as long as a process runs.
 *
 * A timer waits for the next event that is due. Other processes may add earlier ones. A watch would report them at
 * once, but it takes one of the 128 inotify instances that Linux allows each user. So the schedule looks at the
 * modification time of the directory once a second, which takes some microseconds.
 */
export class DueSchedule implements AsyncDisposable {
  readonly #publisher: DuePublisher;
  /** The delayed events that the last listing showed, in order. */
  #names: string[] = [];
  /**
   * Modification time of the directory at the last listing, in milliseconds since 1970; `undefined` if a later change
   * may have the same time.
   */
  #listed: number | undefined;
  /** When the directory may be listed again, on the clock of `performance.now()`. */
  #listAt = 0;
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #isClosed = false;

  /**
   * @param bus the directory of the bus, which may be missing
   * @param listener receives the results
   */
  constructor(bus: string, listener: DueListener = {}) {
    this.#publisher = new DuePublisher(bus, listener);
    this.look();
  }

  /** Looks for new events now. Call it when this process has added one. */
  look(): void {
    if (this.#isClosed || this.#running !== undefined) return;
    clearTimeout(this.#timer);
    this.#running = this.#run().finally(() => {
      this.#running = undefined;
      if (!this.#isClosed) this.#timer = setTimeout(() => this.look(), this.#wait());
    });
  }

  /** Stops publishing. Events that are due stay for other processes. */
  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    await this.#running;
    await this.#publisher.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #run(): Promise<void> {
    try {
      await this.#list();
      if (await this.#publisher.publishDue(this.#names, () => this.#isClosed)) return;
    } catch {
      // The directory cannot be read. Subscribers to the bus get an error about that, so nothing is reported here.
    }
    this.#listed = undefined;
    this.#listAt = performance.now() + RETRY_MS;
  }

  /** Lists the events if there may be new ones. */
  async #list(): Promise<void> {
    const modified = this.#publisher.delayed.look()?.mtime?.getTime();
    if (modified === undefined) this.#names = [];
    if (modified === undefined || modified === this.#listed || performance.now() < this.#listAt) return;
    const began = performance.now();
    this.#listed = Date.now() - modified > SETTLED_MS ? modified : undefined;
    this.#names = await this.#publisher.delayed.names();
    this.#listAt = began + (performance.now() - began) * SHARE;
  }

  /** Returns the time until the next event is due, or until the next look. */
  #wait(): number {
    const [next] = this.#names;
    const due = next === undefined ? Infinity : millisecondsOf(timeOf(next)) + 1 - Date.now();
    return Math.max(0, Math.min(LOOK_MS, due));
  }
}
