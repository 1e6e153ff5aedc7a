/** A subscription to a directory whose watch events and listings a test controls. */
import assert from "node:assert/strict";
import { DirectoryBus, type RawSubscription } from "../../../lib/backends/mod.ts";
import { tryOrUndefined } from "../../../lib/platform/runtime/errors.ts";
import { until } from "../../support/deadline.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Replaces one of Deno's functions. Disposing restores it. */
export function replace<Name extends "watchFs" | "readDir" | "lstatSync" | "openSync">(
  name: Name,
  substitute: typeof Deno[Name],
): Disposable {
  return replaceMethod(Deno, name, substitute);
}

/** Makes each watch drop its removals, as Deno does if the name exists again when it looks. */
export function dropRemovals(): Disposable {
  const { watchFs } = Deno;
  return replace("watchFs", (paths, options) => {
    const watcher = watchFs(paths, options);
    const close = () => watcher.close();
    async function* readEvents() {
      for await (const event of watcher) if (event.kind !== "remove") yield event;
    }
    return { [Symbol.asyncIterator]: readEvents, close, [Symbol.dispose]: close };
  });
}

/** Makes each file seem to have arrived some milliseconds from now. No system call sets that time. */
export function shiftArrivals(milliseconds: () => number): Disposable {
  const { lstatSync } = Deno;
  return replace("lstatSync", (path) => ({ ...lstatSync(path), ctime: new Date(Date.now() + milliseconds()) }));
}

/** Waits for one turn of the event loop, in which the watcher takes each watch event that is queued. */
export function turn(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve));
}

/** Replaces the watch of one directory by a queue that the test fills. */
export class ScriptedWatch implements Disposable {
  readonly #directory: string;
  readonly #replaced: Disposable;
  #queue: ReadableStreamDefaultController<Deno.FsEvent> | undefined;
  #barriers: Deno.FsWatcher | undefined;

  /** @param directory the directory that the watch events are about */
  constructor(directory: string) {
    this.#directory = directory;
    const { watchFs } = Deno;
    this.#replaced = replace("watchFs", (paths, options) => {
      const stream = new ReadableStream<Deno.FsEvent>({
        start: (controller) => void (this.#queue = controller),
        cancel: () => {
          this.#queue = undefined;
          this.end();
        },
      });
      const queue = this.#queue;
      // The barriers are real. They are in the second directory.
      const barriers = this.#barriers = watchFs([paths].flat().slice(1), options);
      const forwardBarriers = async () => {
        for await (const event of barriers) if (queue === this.#queue) this.emit(event);
      };
      forwardBarriers().catch(() => {});
      const close = () => this.end();
      return Object.assign(stream, { close, [Symbol.dispose]: close });
    });
  }

  /** Whether the directory is watched. */
  get isOpen(): boolean {
    return this.#queue !== undefined;
  }

  /** Queues a watch event: files with these names have been renamed into the directory. */
  appeared(...names: readonly string[]): void {
    for (const name of names) this.emit({ kind: "rename", paths: [`${this.#directory}/${name}`] });
  }

  /** Queues what Deno sends in place of dropped watch events. */
  dropped(): void {
    this.emit({ kind: "any", paths: [this.#directory], flag: "rescan" });
  }

  /** Queues any watch event. */
  emit(event: Deno.FsEvent): void {
    this.#queue?.enqueue(event);
  }

  /** Ends the watch, as the system does. */
  end(): void {
    this.#queue?.close();
    this.#queue = undefined;
    tryOrUndefined(() => this.#barriers?.close());
  }

  [Symbol.dispose](): void {
    this.#replaced[Symbol.dispose]();
  }
}

/** A subscription to a new bus, and all that it reports. */
export class FollowerScene implements AsyncDisposable {
  readonly #directory = temporaryDirectory();
  /** The directory of the bus. */
  readonly path: string = this.#directory.path;
  /** The names of the events that have arrived, and `gap NAME` for each gap. */
  readonly arrived: string[] = [];
  readonly watch: ScriptedWatch = new ScriptedWatch(`${this.path}/events`);
  readonly bus: DirectoryBus = new DirectoryBus(this.path);
  #reading: Promise<void> | undefined;

  /** @param hasEvents whether `events/` exists */
  constructor(hasEvents = true) {
    if (hasEvents) Deno.mkdirSync(`${this.path}/events`);
  }

  /** Subscribes from now. */
  start(): Promise<void> {
    const events = this.bus.subscribe(">", { onGap: ({ until }) => this.arrived.push(`gap ${until.id}`) });
    this.#reading = this.#read(events);
    return events.ready;
  }

  async #read(events: RawSubscription): Promise<void> {
    for await (const { id } of events) this.arrived.push(id);
  }

  /** Creates event files. No watch event reports them. */
  write(...names: readonly string[]): void {
    for (const name of names) Deno.writeTextFileSync(`${this.path}/events/${name}`, "");
  }

  /** Waits until these events have arrived, in this order, and no others. */
  async expect(...names: readonly string[]): Promise<void> {
    await until(`${names.length} events`, () => this.arrived.length >= names.length);
    assert.deepEqual(this.arrived, names);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.bus.close();
    await this.#reading;
    this.watch[Symbol.dispose]();
    this.#directory[Symbol.dispose]();
  }
}

/** Makes each listing wait until this is disposed. */
export function blockListings(): Disposable & { readonly begun: Promise<void> } {
  const begun = Promise.withResolvers<void>();
  const released = Promise.withResolvers<void>();
  const readDir = Deno.readDir;
  const replaced = replace("readDir", async function* (path) {
    begun.resolve();
    await released.promise;
    yield* readDir(path);
  });
  return {
    begun: begun.promise,
    [Symbol.dispose]() {
      released.resolve();
      replaced[Symbol.dispose]();
    },
  };
}
