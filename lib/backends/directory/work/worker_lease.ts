/**
 * The file that represents a process in a work group: `DIR/work/GROUP/workers/KEY`. The process keeps it locked. The
 * system unlocks it when the process ends, however it ends. A stopped process keeps the lock, and with it its jobs.
 *
 * On some network file systems, a lock counts only on the machine that has it. So each process also sets the
 * modification time of its file every second. A process on another machine counts as gone only if its file is unlocked
 * and that time has stood still for a minute on the clock of the machine that looks.
 *
 * @module
 */
import type { Timer } from "../../../bus/event/time.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { openPlain } from "../../../internal/files/plain_file.ts";
import type { Presence } from "../../../work/group_store.ts";
import { createLockFile } from "../lock_file.ts";
import { checkedPath, type GroupPart } from "./group_files.ts";

/** Time between two signs of life, in milliseconds. */
const SIGN_MS = 1000;

/** Time without a sign after which a process counts as stalled, in milliseconds. */
const STALLED_MS = 3000;

/** Time without a sign after which a process on another machine may be gone, in milliseconds. */
const LEASE_MS = 60_000;

/** The file with the machine's id, which is new after each start. */
const BOOT_ID = "/proc/sys/kernel/random/boot_id";

/**
 * The format of a key. Another user may have written another text into the journal, which could lead out of the
 * directory.
 */
const KEY = /^\w+-\w+$/;

/** The lease of this process, a locked file. */
export class WorkerLease implements Disposable {
  /** Its name. */
  readonly key: string = newKey();
  readonly #bus: string;
  readonly #part: GroupPart;
  #file: Deno.FsFile | undefined;
  #timer: Timer | undefined;

  /**
   * @param bus the directory of the bus
   * @param group the directory of the group
   */
  constructor(bus: string, group: GroupPart) {
    this.#bus = bus;
    this.#part = `${group}/workers`;
  }

  /** Whether the file is still there. Deleting the group removes it. */
  get exists(): boolean {
    return unlessMissing(() => Deno.lstatSync(this.#path)) !== undefined;
  }

  /** Creates the file and locks it. */
  create(): void {
    const path = this.#path;
    const file = this.#file = createLockFile(path);
    file.lockSync(true);
    this.#timer = setInterval(() => {
      const now = new Date();
      try {
        file.utimeSync(now, now);
      } catch {
        // The disk has failed. Without signs, this process counts as stalled, and keeps its jobs.
      }
    }, SIGN_MS);
  }

  get #path(): string {
    return `${checkedPath(this.#bus, this.#part)}/${this.key}`;
  }

  /** Removes the file. */
  [Symbol.dispose](): void {
    clearInterval(this.#timer);
    if (this.#file === undefined) return;
    this.#file.close();
    this.#file = undefined;
    unlessMissing(() => Deno.removeSync(this.#path));
  }
}

/** The processes of one group, as this one sees them. */
export class Processes {
  readonly #bus: string;
  readonly #part: GroupPart;
  /** The last sign of each process, and when this one first saw it, on the clock of `performance.now()`. */
  readonly #signs = new Map<string, { readonly modified: number; readonly seen: number }>();

  /**
   * @param bus the directory of the bus
   * @param group the directory of the group
   */
  constructor(bus: string, group: GroupPart) {
    this.#bus = bus;
    this.#part = `${group}/workers`;
  }

  /**
   * Finds out whether a process still works.
   *
   * @param key name of its file
   */
  presenceOf(key: string): Presence {
    if (!KEY.test(key)) return "gone";
    const path = `${checkedPath(this.#bus, this.#part)}/${key}`;
    const file = unlessMissing(() => openPlain(path, { read: true, write: true }));
    if (file === undefined) return "gone";
    try {
      const silent = this.#silence(key, file.statSync().mtime?.getTime() ?? 0);
      const isStalled = silent > STALLED_MS;
      const isGone = (machineOf(key) === MACHINE || silent > LEASE_MS) && file.tryLockSync(true);
      if (!isGone) return isStalled ? "stalled" : "active";
      unlessMissing(() => Deno.removeSync(path));
      this.#signs.delete(key);
      return "gone";
    } finally {
      file.close();
    }
  }

  /** Returns the time since the last sign of a process, in milliseconds. */
  #silence(key: string, modified: number): number {
    const now = performance.now();
    const last = this.#signs.get(key);
    if (last?.modified === modified) return now - last.seen;
    this.#signs.set(key, { modified, seen: now });
    return 0;
  }
}

/** Identifies this machine. Programs that may not read the boot id count as being on one machine. */
const MACHINE = machineId();

function machineId(): string {
  try {
    return Deno.readTextFileSync(BOOT_ID).slice(0, 8);
  } catch {
    return "local";
  }
}

function newKey(): string {
  return `${MACHINE}-${crypto.randomUUID().replaceAll("-", "").slice(0, 16)}`;
}

function machineOf(key: string): string {
  return key.slice(0, key.indexOf("-"));
}
