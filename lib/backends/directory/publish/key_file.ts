/**
 * The files in `DIR/keys/`: one for each producer and each deduplication id of the last minutes, with the names of its
 * events. Ids that last for days are in `DIR/deliveries/`, which is larger, and so is listed less often.
 *
 * A file has a slot for each event whose result its producer may still await. A deduplication id is a producer of one
 * event. The events of a group commit share the syncs of their file.
 *
 * A process locks the file while it publishes, so another one with the same id waits. The system unlocks the file of a
 * killed process. A slot is synced before its event is published, and gets a newline once the event is synced. So it
 * never claims a lost event: without the newline, `events/` shows how far the process came before it stopped.
 *
 * An id that lasts for days counts only while its event is stored. So the limits of a directory bound these files, too.
 * The id of a delayed event counts for its whole window, and beyond that while the event waits.
 *
 * @module
 */
import type { ProducerSequence } from "../../../core/bus/bus.ts";
import { DEDUPLICATION_WINDOW_SECONDS, PRODUCER_WINDOW } from "../../../core/bus/publish/options.ts";
import { writeAllSync } from "../../../platform/encoding/bytes.ts";
import {
  breakHardLink,
  createBusyError,
  readLockedBytes,
  replaceByCopy,
  tryOpenLockFile,
} from "../../../platform/files/locked_file.ts";
import { formatFileId } from "../../../platform/files/regular_file.ts";
import { syncPath } from "../../../platform/files/writer.ts";
import { formatTime, parseEpochMs } from "../../../platform/time/clock.ts";
import { checkAwaited } from "../../store/producer_progress.ts";
import { ensureSubdirectory, statEvent } from "../layout.ts";
import { isEventName, parseNameTime } from "../name.ts";

/** The directory of each window. */
export const KEY_DIRECTORIES = { minutes: "keys", days: "deliveries" } as const;

/** How long an id is remembered. */
export type DeduplicationWindow = keyof typeof KEY_DIRECTORIES;

/** Bytes of a slot. A disk writes a sector whole or not at all, so a power cut damages no slot. */
export const SLOT_BYTES = 512;

/** A longer file is not from Ollie, and counts as empty. */
const MAX_FILE_BYTES = 2 * PRODUCER_WINDOW * SLOT_BYTES;

/** Maximum time to wait for another publisher with the same id, in milliseconds. */
const LOCK_TIMEOUT_MS = 10_000;

/** A busy producer unlocks its file this often and for this long, in milliseconds. Another hub's queue may wait for it. */
const PAUSE_INTERVAL_MS = 100;
const PAUSE_MS = 5;

/** The record of one event: `NAME/SEQUENCE/OLDEST/TIME/FILE/DELAYED/`, padded with spaces. */
export interface Slot extends Omit<ProducerSequence, "id"> {
  readonly name: string;
  /** When a copy or a delayed event was stored. Its name has another time. */
  readonly time?: string;
  /** The identity of its file. Another such event may take its name after a kill. */
  readonly fileId?: string;
  /** Whether the name is one in `later/`. */
  readonly isDelayed: boolean;
  /** Whether the event has been stored, so that a missing event is a removed one. */
  readonly isCommitted: boolean;
}

/** An event that this process is writing. */
export interface Claim {
  /** Whether it will be synced. */
  readonly sync: boolean;
  /** Why it was not published. */
  failure?: { readonly error: unknown };
  /** Its name, once it has joined a batch. */
  name?: string;
  /** Settles after the event and its slot are stored. */
  result?: Promise<unknown>;
}

const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];
const slotBuffer = new Uint8Array(SLOT_BYTES);

/** Parses a slot. Returns `undefined` if it names no event, as after a power cut. */
export function parseSlot(bytes: Uint8Array): Slot | undefined {
  const text = decoder.decode(bytes);
  const [name, sequence, oldest, time, fileId, delayed] = text.split("/");
  if (!isEventName(name)) return undefined;
  return {
    name,
    sequence: +sequence || 0,
    oldest: +oldest || 0,
    time,
    fileId,
    isDelayed: delayed === "later",
    isCommitted: text.endsWith("\n"),
  };
}

/** Whether the event of a slot waits in `later/`. After its cancellation, another one may have taken its name. */
export function isWaiting(busPath: string, { name, fileId, isDelayed }: Slot): boolean {
  const file = isDelayed ? statEvent(`${busPath}/later`, name) : undefined;
  return file !== undefined && fileId === formatFileId(file);
}

/** The file of one producer or deduplication id. It is locked while this process has claimed one of its events. */
export class KeyFile {
  /** Resolves when the name of the file is known. */
  readonly ready: Promise<void>;
  /** Number of the events that are queued or being written. The publisher counts them. */
  users = 0;
  /** Whether this object has found the file empty. */
  isNew = false;
  readonly #busPath: string;
  readonly #kind: DeduplicationWindow | "producer";
  readonly #subdirectory: "keys" | "deliveries";
  /** The events that this process is writing, by their numbers. */
  readonly #claimed = new Map<number, Claim>();
  #path: string | undefined;
  #file: Deno.FsFile | undefined;
  #slots: (Slot | undefined)[] = [];
  #oldest = 0;
  /** Since when another process has had the lock, on the clock of `performance.now()`. */
  #busySince: number | undefined;
  /** When the file was locked after a pause, or the current pause ends, on the same clock. */
  #resumesAt = 0;
  #unlockedAt = -Infinity;
  /** The last sync since the file was locked. One failure fails the later ones, whose writes it may have dropped. */
  #lastSync: Promise<unknown> | undefined;
  #isSyncWaiting = false;
  #hasSyncFailed = false;

  constructor(busPath: string, id: string, kind: DeduplicationWindow | "producer") {
    this.#busPath = busPath;
    this.#kind = kind;
    this.#subdirectory = KEY_DIRECTORIES[kind === "producer" ? "minutes" : kind];
    this.ready = crypto.subtle.digest("SHA-256", encoder.encode(id)).then((hash) => {
      // A producer and a deduplication id of the same text get different halves.
      this.#path = `${busPath}/${this.#subdirectory}/${new Uint8Array(hash, kind === "producer" ? 16 : 0, 16).toHex()}`;
    });
  }

  /** Whether the event of a deduplication id is a delayed one. */
  get isDelayed(): boolean {
    return this.#slots[0]?.isDelayed ?? false;
  }

  get isLocked(): boolean {
    return this.#file !== undefined;
  }

  /**
   * Takes the sole right to publish an event, until {@linkcode release}.
   *
   * @returns `false` if the caller must try again later
   * @throws {Deno.errors.Busy} If another process has held the lock for long.
   */
  tryClaim(sequence: number, claim: Claim): boolean {
    if (this.#path === undefined || this.#claimed.has(sequence) || this.#hasSyncFailed) return false;
    if (this.isLocked ? this.#isPauseDue : performance.now() < this.#resumesAt) return false;
    if (!this.isLocked && !this.#tryLock(this.#path)) return false;
    this.#claimed.set(sequence, claim);
    return true;
  }

  /**
   * Returns the claim of this process on an event, unless only its repeat needs a sync.
   *
   * @throws {BusError} If its producer no longer awaits the event.
   */
  findOriginal(sequence: number, { sync }: Claim): Claim | undefined {
    const original = this.#claimed.get(sequence);
    if (original === undefined) return undefined;
    checkAwaited(sequence, this.#oldest);
    return original.sync || !sync ? original : undefined;
  }

  /** Ends a claim. The last one unlocks the file. */
  release(sequence: number): void {
    this.#claimed.delete(sequence);
    if (this.#claimed.size > 0) return;
    this.#file?.close();
    this.#file = this.#lastSync = undefined;
    this.#hasSyncFailed = false;
    this.#unlockedAt = performance.now();
    if (this.#isPauseDue) this.#resumesAt = this.#unlockedAt + PAUSE_MS;
  }

  get #isPauseDue(): boolean {
    return performance.now() > this.#resumesAt + PAUSE_INTERVAL_MS;
  }

  #tryLock(path: string): boolean {
    ensureSubdirectory(this.#busPath, this.#subdirectory);
    const locked = tryOpenLockFile(path);
    if (locked === undefined) {
      if (performance.now() - (this.#busySince ??= performance.now()) > LOCK_TIMEOUT_MS) throw createBusyError();
      return false;
    }
    this.#busySince = undefined;
    if (performance.now() >= this.#unlockedAt + PAUSE_MS) this.#resumesAt = performance.now();
    using cleanup = new DisposableStack();
    let file = cleanup.use(breakHardLink(path, locked));
    this.#readSlots(file);
    try {
      // A sync of the last writer may have failed. Further writes to the same blocks might then never reach the disk.
      if (this.#slots.some((slot) => !slot?.isCommitted)) file = replaceByCopy(path, file);
    } catch (error) {
      // In a sticky directory, only its owner can replace the file.
      if (!(error instanceof Deno.errors.PermissionDenied)) throw error;
    }
    cleanup.move();
    this.#file = file;
    return true;
  }

  /** Reads the slots, and cuts off the free ones that a burst has left at the end. */
  #readSlots(file: Deno.FsFile): void {
    const { size } = file.statSync();
    this.isNew ||= size === 0;
    const bytes = readLockedBytes(file, size > MAX_FILE_BYTES ? 0 : size);
    const slots: (Slot | undefined)[] = this.#slots = [];
    for (let at = 0; at < bytes.length; at += SLOT_BYTES) slots.push(parseSlot(bytes.subarray(at, at + SLOT_BYTES)));
    this.#oldest = slots.reduce((oldest, slot) => Math.max(oldest, slot?.oldest ?? 0), 0);
    slots.length = slots.findLastIndex((slot) => !this.#isFree(slot)) + 1;
    if (size > 16 * slots.length * SLOT_BYTES) file.truncateSync(slots.length * SLOT_BYTES);
  }

  #isFree(slot: Slot | undefined): boolean {
    return slot === undefined || (slot.sequence < this.#oldest && !this.#claimed.has(slot.sequence));
  }

  /**
   * Returns the name of a claimed event, if it has been published.
   *
   * @param clock returns the current time, in nanoseconds since 1970
   * @throws {BusError} If its producer no longer awaits it.
   */
  findPublishedName(sequence: number, clock: () => bigint): string | undefined {
    checkAwaited(sequence, this.#oldest);
    const slot = this.#slots.find((slot) => slot?.sequence === sequence);
    if (slot === undefined) return undefined;
    const { name, time, fileId, isDelayed, isCommitted } = slot;
    if (isWaiting(this.#busPath, slot)) return name;
    if (this.#kind !== "producer") {
      const ageMs = parseEpochMs(formatTime(clock())) - parseEpochMs(time || parseNameTime(name));
      if (!(Math.abs(ageMs) < 1000 * DEDUPLICATION_WINDOW_SECONDS[this.#kind])) return undefined;
    }
    if (isDelayed) return isCommitted ? name : undefined;
    if (isCommitted && this.#kind !== "days") return name;
    const file = statEvent(this.#busPath, name);
    return file !== undefined && (isCommitted || !fileId || fileId === formatFileId(file)) ? name : undefined;
  }

  /** Records a claimed event, in place of an earlier attempt or of an event that is no longer awaited. */
  record(slot: Slot): void {
    if (this.#file === undefined) throw new Error("the file of its key is not locked");
    this.#oldest = Math.max(this.#oldest, slot.oldest);
    let index = this.#slots.findIndex((other) => other?.sequence === slot.sequence);
    if (index < 0) index = this.#slots.findIndex((other) => this.#isFree(other));
    if (index < 0) index = this.#slots.length;
    const { name, sequence, time = "", fileId = "" } = slot;
    const place = slot.isDelayed ? "later" : "";
    encoder.encodeInto(`${name}/${sequence}/${this.#oldest}/${time}/${fileId}/${place}/`, slotBuffer.fill(0x20));
    if (slot.isCommitted) slotBuffer[SLOT_BYTES - 1] = 0x0a;
    this.#file.seekSync(index * SLOT_BYTES, Deno.SeekMode.Start);
    writeAllSync(this.#file, slotBuffer);
    this.#slots[index] = slot;
  }

  /** Records that a claimed event is stored. After a retry, this postpones the expiry of the file. */
  commit(sequence: number): void {
    const slot = this.#slots.find((slot) => slot?.sequence === sequence);
    if (slot !== undefined) this.record({ ...slot, isCommitted: true });
  }

  /** Resolves when the slots would survive a power cut. Calls that wait at the same time share one sync. */
  readonly sync = async (): Promise<void> => {
    if (!this.#isSyncWaiting) this.#lastSync = this.#syncAfter(this.#lastSync);
    await this.#lastSync;
  };

  async #syncAfter(previous: Promise<unknown> | undefined): Promise<void> {
    this.#isSyncWaiting = true;
    try {
      await Promise.resolve(previous).finally(() => this.#isSyncWaiting = false);
      await Promise.all([this.#file?.syncData(), previous ?? syncPath(`${this.#busPath}/${this.#subdirectory}`)]);
    } catch (error) {
      this.#hasSyncFailed = true;
      throw error;
    }
  }
}
