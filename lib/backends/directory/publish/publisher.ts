/**
 * Publishes into a directory. An event is written in `tmp/`, then renamed into `events/`, so that no reader sees a part
 * of it. A program that only publishes loads nothing else of the bus.
 *
 * All calls are synchronous. To publish an event takes five short system calls, about 50 µs. Asynchronous ones each go
 * through another thread and take several times as long, and a process that publishes one event would wait for the
 * threads to start.
 *
 * @module
 */
import type { Published, Publisher, PublishOptions } from "../../../bus/bus.ts";
import { BusError } from "../../../bus/errors.ts";
import { payloadBytes } from "../../../bus/event/payload.ts";
import { type Clock, formatTime, increasing, systemClock } from "../../../bus/event/time.ts";
import { checkTopic } from "../../../bus/event/topic.ts";
import { writeAllSync } from "../../../internal/bytes.ts";
import { isOutOfFiles, reasonOf } from "../../../internal/errors.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { checkPart, makePart } from "../layout.ts";
import { formatName, type Origin } from "../name.ts";
import type * as NodeFs from "node:fs";

/** Time between two checks that `tmp/` and `events/` are directories, in milliseconds. Each takes 2 µs. */
const LOOK_MS = 1000;

/** The content of a temporary file that only locks a name. */
const NO_BYTES = new Uint8Array();

/** The result of publishing into a directory. */
export interface DirectoryPublished extends Published {
  /** Whether the call has published the event. Otherwise the directory had it already, or it is a delayed event. */
  readonly isNew: boolean;
}

/** The file of a delayed event, which becomes the published one. */
export interface DelayedFile {
  /** Its path, in the same file system. */
  readonly path: string;
}

/**
 * Publishes new events into one directory. Missing directories are created. {@linkcode CompletePublisher} takes the
 * other options of an event, too.
 */
export class DirectoryPublisher implements Publisher {
  /** The directory. */
  protected readonly path: string;
  /** Returns a time that no other event of this publisher has. */
  protected readonly nextMoment: Clock;
  readonly #freeNames = new FreeNames();
  /** When to check the directories again, on the clock of `performance.now()`. */
  #lookAt = 0;

  /**
   * @param path the directory
   * @param clock returns the time; if it repeats itself, the next event is dated a nanosecond later
   */
  constructor(path: string, clock: Clock = systemClock) {
    this.path = path;
    this.nextMoment = increasing(clock);
  }

  /**
   * Publishes one event, of any length.
   *
   * @param topic the event's topic
   * @param payload a string is written as UTF-8
   * @param options of the event: `sync`, `via`, and `headers` that have been checked
   * @throws {TopicError} If the topic breaks a rule.
   * @throws {TypeError} If the payload is neither a string nor a `Uint8Array`.
   * @throws {BusError} If the event cannot be written. Then no part of it is left. With `sync`, this error can also
   * mean that the event was published but may not survive a power cut. The message says so.
   */
  async publish(
    topic: string,
    payload: Uint8Array | string,
    options: PublishOptions = {},
  ): Promise<DirectoryPublished> {
    checkTopic(topic);
    const bytes = payloadBytes(topic, payload);
    return await this.attempt(() => {
      for (;;) {
        const moment = this.nextMoment();
        const name = formatName(moment, topic, originOf(options));
        if (this.publishAs(name, bytes, options)) return { id: name, time: formatTime(moment), isNew: true };
      }
    });
  }

  /** Checks the directories and runs an action. An error says what could not be done. */
  protected async attempt<Result>(action: () => Result | Promise<Result>): Promise<Result> {
    try {
      this.#look();
      return await action();
    } catch (error) {
      if (error instanceof BusError) throw error;
      throw new BusError(`cannot publish to ${this.path}: ${reasonOf(error, this.path)}`, { cause: error });
    }
  }

  /**
   * Publishes under a name.
   *
   * @param name a name with the origin that {@linkcode originOf} returns for the options
   * @param payload of the event, or a file with it
   * @param options of the event
   * @returns whether the name was free
   */
  protected publishAs(name: string, payload: Uint8Array | DelayedFile, options: PublishOptions): boolean {
    return publishFile(this.path, name, payload, options, this.#freeNames);
  }

  /** Refuses a link in the place of a directory. Missing directories are created later. */
  #look(): void {
    const now = performance.now();
    if (now < this.#lookAt) return;
    unlessMissing(() => checkPart(this.path, "tmp"));
    unlessMissing(() => checkPart(this.path, "events"));
    this.#lookAt = now + LOOK_MS;
  }

  /** Resolves at once, since the publisher holds no file between two events. */
  close(): Promise<void> {
    return Promise.resolve();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

/** Returns which files accompany an event, for its name. */
export function originOf({ via, headers }: PublishOptions): Origin {
  return via !== undefined ? "linked" : headers !== undefined ? "headed" : "published";
}

/**
 * Publishes under a name.
 *
 * @param directory the path of the bus
 * @param name a name with the origin that {@linkcode originOf} returns for the options
 * @param payload of the event, or a file with it
 * @param options of the event, which have been checked
 * @param freeNames of `events/`; a publisher of many events keeps it
 * @returns whether the name was free
 * @throws {Error} If the event cannot be written. Then no part of it is left.
 */
export function publishFile(
  directory: string,
  name: string,
  payload: Uint8Array | DelayedFile,
  { sync = false, via, headers }: PublishOptions,
  freeNames = new FreeNames(),
): boolean {
  const temporary = `${directory}/tmp/${name}`;
  const published = `${directory}/events/${name}`;
  // The temporary file locks its name. If it exists, another writer uses the name.
  if (!writeTemporary(directory, temporary, payload instanceof Uint8Array ? payload : NO_BYTES, sync)) return false;
  let directories: Deno.FsFile[] = [];
  try {
    if (!freeNames.has(published)) {
      Deno.removeSync(temporary);
      return false;
    }
    if (via !== undefined) writeBeside(directory, "via", name, `${via.join("\n")}\n`);
    if (headers !== undefined) writeBeside(directory, "headers", name, JSON.stringify(headers));
    // Open them before the event is published. A failure must not be reported for an event that exists.
    if (sync) directories = directoriesOf(directory);
    move(payload instanceof Uint8Array ? temporary : payload.path, published, directory);
  } catch (error) {
    for (const opened of directories) opened.close();
    try {
      Deno.removeSync(temporary);
      if (via !== undefined) unlessMissing(() => Deno.removeSync(`${directory}/via/${name}`));
      if (headers !== undefined) unlessMissing(() => Deno.removeSync(`${directory}/headers/${name}`));
    } catch {
      // The caller needs the first error. If the temporary file is missing, another process has published the same
      // copy. Then the files that accompany it must stay.
    }
    throw error;
  }
  if (!(payload instanceof Uint8Array)) unlessMissing(() => Deno.removeSync(temporary));
  syncAll(directories, name);
  return true;
}

/**
 * Writes a file that accompanies an event, before the event itself exists. Replaces a file that a killed publisher has
 * left.
 */
function writeBeside(directory: string, part: "via" | "headers", name: string, text: string): void {
  // Trying to create what exists takes ten times as long as a look at it.
  if (unlessMissing(() => checkPart(directory, part)) === undefined) makePart(directory, part);
  const path = `${directory}/${part}/${name}`;
  try {
    Deno.writeTextFileSync(path, text, { createNew: true });
  } catch (error) {
    if (!(error instanceof Deno.errors.AlreadyExists)) throw error;
    Deno.removeSync(path);
    Deno.writeTextFileSync(path, text, { createNew: true });
  }
}

/** Writes a temporary file, and creates its missing parents. Returns `false` if the file exists. */
function writeTemporary(directory: string, path: string, bytes: Uint8Array, sync: boolean): boolean {
  const isNew = unlessMissing(() => writeNew(path, bytes, sync));
  if (isNew !== undefined) return isNew;
  // Only after a failure: usually the directories exist, and checking takes two calls.
  makePart(directory, "tmp");
  makePart(directory, "events");
  return writeNew(path, bytes, sync);
}

/** Writes a new file completely, or leaves none. Returns `false` if the file exists. */
function writeNew(path: string, bytes: Uint8Array, sync: boolean): boolean {
  try {
    // One call into Deno instead of three saves 4 µs, of 50 for an event.
    if (sync) writeSynced(path, bytes);
    else Deno.writeFileSync(path, bytes, { createNew: true });
    return true;
  } catch (error) {
    if (error instanceof Deno.errors.AlreadyExists) return false;
    try {
      // These two errors come before the file is created. A file of that name then belongs to another writer.
      if (!(error instanceof Deno.errors.NotFound || isOutOfFiles(error))) Deno.removeSync(path);
    } catch {
      // The caller needs the first error.
    }
    throw error;
  }
}

function writeSynced(path: string, bytes: Uint8Array): void {
  const file = Deno.openSync(path, { write: true, createNew: true });
  try {
    writeAllSync(file, bytes);
    file.syncSync();
  } finally {
    file.close();
  }
}

/** Renames the temporary file into `events/`, which another process may have removed. */
function move(temporary: string, published: string, directory: string): void {
  try {
    Deno.renameSync(temporary, published);
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
    makePart(directory, "events");
    Deno.renameSync(temporary, published);
  }
}

/**
 * Opens the directories whose entries must survive a power cut: `events/`, the bus's directory and the one that it is
 * in.
 */
function directoriesOf(directory: string): Deno.FsFile[] {
  makePart(directory, "events");
  const opened: Deno.FsFile[] = [];
  try {
    for (const path of [`${directory}/events`, directory, `${directory}/..`]) opened.push(Deno.openSync(path));
    return opened;
  } catch (error) {
    for (const file of opened) file.close();
    throw error;
  }
}

/** Syncs the directories and closes them. */
function syncAll(directories: Deno.FsFile[], name: string): void {
  try {
    for (const opened of directories) opened.syncSync();
  } catch (error) {
    throw new BusError(`published as ${name}, but it may not survive a power cut: ${reasonOf(error)}`, {
      cause: error,
    });
  } finally {
    for (const opened of directories) opened.close();
  }
}

/** Number of checks that take as long as loading `node:fs`: 28 ms in Deno 2.9. */
const MANY = 700;

/**
 * Finds out whether the name of a new event is free, as it nearly always is.
 *
 * For a missing file, `Deno.lstatSync` throws an error, which takes a third of the time of publishing an event.
 * `existsSync` of Node returns `false` instead, which is fast. But it also returns `false` if it fails. So `false`
 * counts only if `existsSync` finds another file of the same directory at the same time.
 */
class FreeNames {
  #checks = 0;
  #last = "";
  #existsSync: typeof NodeFs.existsSync | undefined;

  /**
   * Whether a path is free, so that a file can be created there. A link without a target may count as free.
   *
   * @param path the path of the new file, which the caller creates if the name is free
   * @throws {Error} If the directory cannot be read.
   */
  has(path: string): boolean {
    const last = this.#last;
    this.#last = path;
    if (++this.#checks > MANY) {
      const existsSync = this.#existsSync ??= globalThis.process.getBuiltinModule("node:fs").existsSync;
      if (existsSync(last) && !existsSync(path)) return true;
    }
    // For the stack of the expected error, Deno would parse a source map. That takes the executable over a millisecond.
    const limit = Error.stackTraceLimit;
    Error.stackTraceLimit = 0;
    try {
      return unlessMissing(() => Deno.lstatSync(path)) === undefined;
    } finally {
      Error.stackTraceLimit = limit;
    }
  }
}
