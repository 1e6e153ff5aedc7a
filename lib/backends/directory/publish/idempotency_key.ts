/**
 * The files in `DIR/keys/`: one for each deduplication id of the last minutes, with the name of the event that was
 * published with it. Ids that last for days are in `DIR/deliveries/`, which is larger, and so is listed less often.
 *
 * A process locks the file while it publishes, so another one with the same id waits. The system unlocks the file of a
 * killed process. The name is synced before its event is published, and gets a newline once the event is synced. So a
 * key never outlives its event: without the newline, `events/` shows how far the process came before a kill or a power
 * cut.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { WINDOW_SECONDS } from "../../../bus/event/publish_options.ts";
import { formatTime, millisecondsOf } from "../../../bus/event/time.ts";
import { writeAllSync } from "../../../internal/bytes.ts";
import { openLockFile, readLocked } from "../../../internal/files/locked_file.ts";
import { directoryOf, unlessMissing } from "../../../internal/files/paths.ts";
import { createFile, inheritPermissions, syncPath } from "../../../internal/files/writer.ts";
import { timeOf } from "../name.ts";
import { makePart } from "../layout.ts";

/** The directory of each window, and the form of the time that names a period between two removals of old files. */
const WINDOWS = {
  minutes: { part: "keys", period: "2026-05-08T12:34" },
  days: { part: "deliveries", period: "2026-05-08T12" },
} as const;

type Window = keyof typeof WINDOWS;

/** How long a file stays after its window has ended, in milliseconds. A publisher may still have it open. */
const SPARE_MS = 120_000;

/** Maximum bytes of a file: a name and a newline. */
const MAX_BYTES = 256;

/** Maximum time to wait for another publisher with the same id, in milliseconds. It has to sync twice. */
const LOCK_WAIT_MS = 10_000;

/** The locked file of one deduplication id. */
export class IdempotencyKey implements Disposable {
  readonly #file: Deno.FsFile;
  readonly #directory: string;
  readonly #windowMs: number;

  private constructor(file: Deno.FsFile, directory: string, window: Window) {
    this.#file = file;
    this.#directory = directory;
    this.#windowMs = 1000 * WINDOW_SECONDS[window];
  }

  /**
   * Opens and locks the file, which is created if it is missing.
   *
   * @param bus the directory of the bus
   * @param deduplicationId any text
   * @param window how long the id is remembered
   * @throws {Deno.errors.Busy} If another process holds the lock for long.
   */
  static async open(bus: string, deduplicationId: string, window: Window = "minutes"): Promise<IdempotencyKey> {
    const hash = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(deduplicationId));
    const digits = Array.from(new Uint8Array(hash, 0, 16), (byte) => byte.toString(16).padStart(2, "0"));
    const { part } = WINDOWS[window];
    makePart(bus, part);
    const directory = `${bus}/${part}`;
    return new IdempotencyKey(await openLockFile(`${directory}/${digits.join("")}`, LOCK_WAIT_MS), directory, window);
  }

  /**
   * Returns the event that was published with the deduplication id lately.
   *
   * @param now the present time, in nanoseconds since 1970
   * @param isPublished whether an event is in the directory
   */
  published(now: bigint, isPublished: (name: string) => boolean): string | undefined {
    const text = this.#file.statSync().size > MAX_BYTES ? "" : readLocked(this.#file);
    // After a power cut, a NUL byte may stand in the place of the newline.
    const [name, ...rest] = text.replaceAll("\0", "").split("\n");
    const age = millisecondsOf(formatTime(now)) - millisecondsOf(timeOf(name));
    // The age is NaN if the file is new, or does not hold a name.
    return Math.abs(age) < this.#windowMs && (rest.length > 0 || isPublished(name)) ? name : undefined;
  }

  /** Records the name of an event that is about to be published. */
  begin(name: string): void {
    this.#file.truncateSync(0);
    this.#file.seekSync(0, Deno.SeekMode.Start);
    writeAllSync(this.#file, name);
  }

  /** Resolves when the name would survive a power cut. */
  async sync(): Promise<void> {
    await Promise.all([this.#file.sync(), syncPath(this.#directory)]);
  }

  /** Records that the event is stored, so that the key still counts after prune has removed the event. */
  async commit(sync: boolean): Promise<void> {
    if (!readLocked(this.#file).includes("\n")) writeAllSync(this.#file, "\n");
    if (sync) await this.#file.syncData();
  }

  /** Unlocks the file. */
  [Symbol.dispose](): void {
    this.#file.close();
  }
}

/** Creates a file, unless it exists. Returns whether it is new. */
function create(path: string): boolean {
  try {
    createFile(path, "", inheritPermissions(Deno.statSync(directoryOf(path)), "file")).close();
    return true;
  } catch (error) {
    if (error instanceof Deno.errors.AlreadyExists) return false;
    throw error;
  }
}

/**
 * Removes the files that no publisher needs any more. Of all processes, the first one in each period does so.
 *
 * @param bus the directory of the bus
 * @param window the window whose files to look at
 */
export async function removeOldKeys(bus: string, window: Window = "minutes"): Promise<void> {
  const { part, period } = WINDOWS[window];
  const directory = `${bus}/${part}`;
  const keptMs = 1000 * WINDOW_SECONDS[window] + SPARE_MS;
  try {
    if (!create(`${directory}/${new Date().toISOString().slice(0, period.length)}`)) return;
    for await (const { name } of Deno.readDir(directory)) {
      const modified = unlessMissing(() => Deno.lstatSync(`${directory}/${name}`))?.mtime?.getTime() ?? Infinity;
      if (Date.now() - modified > keptMs) Deno.removeSync(`${directory}/${name}`);
      if (isTurnOver()) await yieldToEventLoop();
    }
  } catch {
    // The event has been published. Other users' files may stay: their publishers or prune remove them.
  }
}
