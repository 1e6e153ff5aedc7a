/**
 * Keeps the order of a directory's events when the clock goes back.
 *
 * Names then no longer show which event was published last. To date new events after the stored ones would restore
 * that, but one jump into the future would then misdate all later events, and with them times to live and retention.
 * So an event keeps the time of the clock. The first process that changes `events/` after the step records which events
 * were there before it, in the file `DIR/clock-steps`. Each index numbers those events first.
 *
 * The file has a line `STEP DATE` for each event that was dated after the clock's new time, in order of publication.
 * It names no topic, so an erasure need not change it. Its modification time is just after the dates of the last step.
 *
 * A step is missed if another program publishes first, or if only the clock of a client of a network file system is
 * wrong. The later-dated event then stays the latest, as it can in a bus that gets both events by a link or an import.
 *
 * @module
 */
import { lstatIfExists } from "../../platform/files/paths.ts";
import type { PinnedPath } from "../../platform/files/pinned_path.ts";
import { readRegularTextFile } from "../../platform/files/regular_file.ts";
import {
  createFile,
  generateTemporaryPath,
  inheritPermissions,
  PRIVATE_FILE,
  removeQuietly,
  writeFileAtomically,
} from "../../platform/files/writer.ts";
import { errorReason, isOutOfDescriptors, tryOrUndefined, warn } from "../../platform/runtime/errors.ts";
import {
  type Clock,
  createIncreasingClock,
  formatTime,
  MAX_SKEW_MS,
  parseEpochMs,
  realTime,
  systemClock,
} from "../../platform/time/clock.ts";
import { isEventName, toLowerBoundKey, toSortKey } from "../store/event_name.ts";
import { checkSubdirectory, statForUsers } from "./layout.ts";

const FILE_NAME = "clock-steps";

/** Maximum size of the file, which is enough for four million events. */
const MAX_FILE_BYTES = 256 * 1024 * 1024;

/** Length of the date with which each key begins. */
const DATE_LENGTH = "2026-05-08T12:34:56,123456789".length;

const NS_PER_MS = 1_000_000n;
const MAX_SKEW_NS = BigInt(MAX_SKEW_MS) * NS_PER_MS;

/** Time between two looks at the files while a process publishes, in nanoseconds. */
const CHECK_INTERVAL_NS = 100n * NS_PER_MS;

/** How far {@linkcode systemClock} can go back without a step of the system's clock, in nanoseconds. */
const MAX_JITTER_NS = 10n * NS_PER_MS;

/** Time after the dates of a step at which new dates equal the clock again, in nanoseconds. */
const CATCH_UP_NS = 1000n * NS_PER_MS;

/** The content of the file. */
export class ClockSteps {
  /** The place of each recorded event, by its date: the time of its step, and its line. */
  readonly #places = new Map<string, string>();
  readonly #path: string;
  readonly #version: string;

  /** Reads the file of a bus. A missing or unreadable one records no step. */
  constructor(busPath: string) {
    this.#path = `${busPath}/${FILE_NAME}`;
    this.#version = this.#readVersion();
    let text = "";
    try {
      text = readRegularTextFile(this.#path, MAX_FILE_BYTES);
    } catch (error) {
      if (isOutOfDescriptors(error)) throw error;
    }
    for (const { 1: step, 2: date, index } of text.matchAll(/^([\dT:,-]{29}) ([\dT:,-]{29})$/gm)) {
      this.#places.set(date, `${step}/${String(index).padStart(9, "0")}`);
    }
  }

  /** Whether the file is unchanged since it was read. */
  isCurrent(): boolean {
    return this.#version === this.#readVersion();
  }

  #readVersion(): string {
    const { ino, size, mtime } = tryOrUndefined(() => lstatIfExists(this.#path)) ?? {};
    return `${ino} ${size} ${mtime?.getTime()}`;
  }

  get isEmpty(): boolean {
    return this.#places.size === 0;
  }

  /** Returns a key that sorts events in order of publication. It equals their key by date unless they are recorded. */
  toPublicationKey(key: string): string {
    const place = this.isEmpty ? undefined : this.#places.get(key.slice(0, DATE_LENGTH));
    return place === undefined ? key : `${place}/${key}`;
  }
}

/** Dates the events of one process, and records the steps of the clock. */
export class DirectoryClock {
  readonly #bus: Pick<PinnedPath, "path" | "name">;
  readonly #clock: Clock;
  #increasingClock = createIncreasingClock(() => this.#readDate());
  #lastNs = 0n;
  #nextCheckNs = 0n;
  /** A time just after the dates of the last step. */
  #stepEndNs: bigint | undefined;

  constructor(bus: Pick<PinnedPath, "path" | "name">, clock: Clock = systemClock) {
    this.#bus = bus;
    this.#clock = clock;
  }

  /** Returns the date of a new event. */
  next(): bigint {
    this.detectStep();
    return this.#increasingClock();
  }

  /** Records a step if the clock has gone back. Call it before a change of `events/`, which would hide the step. */
  detectStep(): void {
    const now = this.#clock();
    const hasGoneBack = now < this.#lastNs - MAX_JITTER_NS;
    this.#lastNs = now;
    if (!hasGoneBack && now < this.#nextCheckNs) return;
    this.#nextCheckNs = now + CHECK_INTERVAL_NS;
    if (hasGoneBack || tryOrUndefined(() => hasChangedInFuture(this.#bus.path))) this.#recordStep();
    const mtime = tryOrUndefined(() => lstatIfExists(`${this.#bus.path}/${FILE_NAME}`))?.mtime;
    this.#stepEndNs = mtime ? BigInt(mtime.getTime() || 0) * NS_PER_MS : undefined;
  }

  #recordStep(): void {
    try {
      recordStep(this.#bus.path, this.#clock);
      this.#lastNs = this.#clock();
      // The earlier dates of this process must not hold its next ones ahead of those of other processes.
      this.#increasingClock = createIncreasingClock(() => this.#readDate());
    } catch (error) {
      if (error instanceof Deno.errors.NotFound) return;
      // To refuse events until the clock has caught up would be worse.
      const reason = errorReason(error, this.#bus.path);
      warn({
        message: `cannot record in ${this.#bus.name} that the clock went back: ${reason}; ` +
          "once the clock is right, publish the current values again",
      });
    }
  }

  /**
   * Live views, such as `bus.state`, go by date unless an event is more than {@linkcode MAX_SKEW_MS} in the future. So
   * within that distance, new events are dated after the recorded ones. Their dates rise slowly with the clock, which
   * keeps the order among processes.
   */
  #readDate(): bigint {
    const [now, end] = [this.#lastNs, this.#stepEndNs];
    if (end === undefined || now < end - MAX_SKEW_NS || now > end + CATCH_UP_NS) return now;
    return end + (now - end + MAX_SKEW_NS) * CATCH_UP_NS / (MAX_SKEW_NS + CATCH_UP_NS);
  }
}

/** Whether the last change of `events/` is dated after the present. */
function hasChangedInFuture(busPath: string): boolean {
  const changedAt = Number(lstatIfExists(`${busPath}/events`)?.mtime);
  if (!(changedAt > realTime.dateNow())) return false;
  // A file server has a clock of its own, which may just be ahead.
  checkSubdirectory(busPath, "tmp");
  const probe = generateTemporaryPath(`${busPath}/tmp/clock`);
  try {
    using file = createFile(probe, "", PRIVATE_FILE);
    return changedAt > Number(file.statSync().mtime);
  } finally {
    removeQuietly(probe);
  }
}

/** Adds the events that would sort after a new one to the file, and drops those that have been removed. */
function recordStep(busPath: string, clock: Clock): void {
  const keys: string[] = [];
  // Events move from the first directory to the second.
  for (const subdirectory of ["tmp", "events"] as const) {
    checkSubdirectory(busPath, subdirectory);
    for (const { name } of Deno.readDirSync(`${busPath}/${subdirectory}`)) {
      if (isEventName(name)) keys.push(toSortKey(name));
    }
  }
  // If another process records this step after the file is read, it dates its events after this time.
  const step = toLowerBoundKey(formatTime(clock() - 1n));
  const steps = new ClockSteps(busPath);
  let text = "";
  let lastDate = "";
  const dates = new Map(keys.map((key) => [steps.toPublicationKey(key), key.slice(0, DATE_LENGTH)]));
  for (const [place, date] of [...dates].sort(([a], [b]) => a < b ? -1 : 1)) {
    const time = place.slice(0, DATE_LENGTH);
    if (time > step && date > lastDate) lastDate = date;
    if (time > step) text += `${step} ${date}\n`;
    else if (time !== date) text += `${time} ${date}\n`;
  }
  if (lastDate === "") return;
  const permissions = inheritPermissions(statForUsers(busPath), "file");
  using file = writeFileAtomically(`${busPath}/${FILE_NAME}`, text, permissions, "replace");
  const end = new Date(parseEpochMs(`${lastDate.replace(",", ".")}Z`) + 1);
  file.utimeSync(end, end);
}
