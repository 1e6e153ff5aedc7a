/**
 * Publishes into a directory with all options of an event: headers, the time of a copy, a deduplication id, a producer.
 * `ollie pub` loads it only for these.
 *
 * @module
 */
import type { Published, PublishOptions } from "../../../core/bus/bus.ts";
import { normalizePublishOptions } from "../../../core/bus/publish/options.ts";
import { resolveRecurrence } from "../../../core/bus/publish/recurrence.ts";
import { toPayloadBytes, validatePayload } from "../../../core/event/payload.ts";
import { checkTopic } from "../../../core/event/topic.ts";
import { isTimeSliceOver } from "../../../platform/async/event_loop.ts";
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import { formatFileId, openRegularFile, readRegularFile } from "../../../platform/files/regular_file.ts";
import { syncIfReadable } from "../../../platform/files/writer.ts";
import { isOutOfDescriptors } from "../../../platform/runtime/errors.ts";
import { formatTime } from "../../../platform/time/clock.ts";
import { parseEpochNs } from "../../../platform/time/parse.ts";
import { DirectoryDelayedEvents } from "../delayed/delayed_events.ts";
import { ensureSubdirectory, statEvent } from "../layout.ts";
import { formatName, ORIGINS } from "../name.ts";
import { ABANDONED_FILE_AGE_MS, findOrigin, type Naming } from "./event_writer.ts";
import { type Claim, KeyFile } from "./key_file.ts";
import { DirectoryPublisher, type DirectoryPublisherOptions, type WriteOptions } from "./publisher.ts";
import { removeStaleKeysIfDue } from "./stale_keys.ts";

/** Maximum time to wait for a process that is alive and writes the same event, in milliseconds. It may be stopped. */
const OTHER_WRITER_TIMEOUT_MS = 10_000;

/** Maximum number of key files that are open at once: those of two full batches. */
const MAX_OPEN_KEYS = 200;

/** Publishes into one directory, with all options. */
export class CompletePublisher extends DirectoryPublisher {
  /** The delayed events of the directory. */
  readonly delayed: DirectoryDelayedEvents;
  /** The key files of the events that are queued or being written, by kind and id. */
  readonly #keys = new Map<string, KeyFile>();
  readonly #openKeys = new Set<KeyFile>();

  constructor(path: string, options: DirectoryPublisherOptions = {}) {
    super(path, options);
    this.delayed = new DirectoryDelayedEvents(path, options.clock);
  }

  /**
   * With `time` and no `deduplicationId`, an event of the same time, topic and payload is not written again.
   * With `due` or `cron`, the event waits in `later/`.
   *
   * @throws {RefusedEventError} If an option is invalid.
   */
  protected override startPublish(
    topic: string,
    payload: Uint8Array | string,
    options: WriteOptions = {},
  ): Promise<Published> {
    checkTopic(topic);
    const bytes = toPayloadBytes(topic, payload);
    const recurrence = resolveRecurrence(topic, options);
    const checkedOptions = { ...normalizePublishOptions(topic, options), sync: options.sync ?? this.sync };
    const { deduplicationId, producer } = checkedOptions;
    if (recurrence !== undefined) {
      const { recurring } = this.delayed;
      return recurring.add(topic, validatePayload(topic, bytes), { ...checkedOptions, ...recurrence });
    }
    const names = this.#chooseNames(topic, bytes, checkedOptions);
    const id = producer?.id ?? deduplicationId;
    if (id === undefined) return this.#store(topic, bytes, checkedOptions, { names });
    return this.#publishOnce(topic, bytes, names, id, checkedOptions);
  }

  #chooseNames(topic: string, payload: Uint8Array, options: PublishOptions): Naming["names"] {
    if (options.due !== undefined) return this.delayed.generateNames(options.due, topic, options);
    if (options.time === undefined) return this.generateNames(topic, options);
    return this.#generateCopyNames(topic, payload, parseEpochNs(options.time), options);
  }

  #store(topic: string, payload: Uint8Array, options: WriteOptions, naming: Naming): Promise<Published> {
    if (options.due === undefined) return this.write(topic, payload, options, naming);
    return this.delayed.add(topic, payload, options.due, options, naming);
  }

  /** Yields the names that a copy may have. Without a deduplication id, returns that of an equal stored event. */
  *#generateCopyNames(
    topic: string,
    payload: Uint8Array,
    originalTimeNs: bigint,
    options: PublishOptions,
  ): Generator<string | undefined, string> {
    // The directory may have the event from elsewhere: `ollie pub --json` may have copied it before a link does, or the
    // reverse.
    const origin = findOrigin(options);
    const otherOrigins = ORIGINS.filter((other) => other !== origin);
    // Staging an event costs more than `lstat`. So check the name first, unless the time is probably free.
    let isLikelyFree = true;
    const startedAt = performance.now();
    for (let timeNs = originalTimeNs;;) {
      const name = formatName(timeNs, topic, origin);
      const otherNames = otherOrigins.map((other) => formatName(timeNs, topic, other));
      const spellings = [name, ...otherNames];
      while (spellings.some((name) => this.writer.isStaged(name))) yield undefined;
      if (isLikelyFree && !otherNames.some((name) => statEvent(this.path, name))) yield name;
      const existingNames = spellings.filter((name) => statEvent(this.path, name));
      if (options.deduplicationId === undefined) {
        const duplicateName = existingNames.find((name) => this.#hasPayload(name, payload));
        if (duplicateName !== undefined) return duplicateName;
      }
      isLikelyFree = existingNames.length === 0;
      const writerState = isLikelyFree
        ? checkOtherWriter(`${this.path}/tmp/${name}`, performance.now() - startedAt)
        : "stuck";
      if (writerState === "stuck") timeNs++;
      // This loop can take long: ten thousand events may have the same time, and each payload may have 10 MiB.
      if (writerState === "writing" || isTimeSliceOver()) yield undefined;
    }
  }

  /** Publishes an event, unless the file of its producer or deduplication id has it. */
  async #publishOnce(
    topic: string,
    payload: Uint8Array,
    names: Naming["names"],
    id: string,
    options: WriteOptions,
  ): Promise<Published> {
    const { sequence = 0, oldest = 0 } = options.producer ?? {};
    const kind = options.producer === undefined ? options.deduplicationWindow ?? "minutes" : "producer";
    const isDelayed = options.due !== undefined;
    if (isDelayed) {
      // A repeat writes no file, but syncs the directory of its writer.
      ensureSubdirectory(this.path, "later");
      ensureSubdirectory(this.delayed.path, "events");
    }
    const mapKey = `${kind} ${id}`;
    const key = this.#keys.get(mapKey) ?? new KeyFile(this.path, id, kind);
    if (key.users++ === 0) this.#keys.set(mapKey, key);
    const claim: Claim = { sync: options.sync !== false };
    let isClaimed = false;
    let original: Claim | undefined;
    // Only the head of the queue claims. So no lock is held for an event that waits, and processes cannot deadlock.
    const next: typeof names.next = () => {
      if (isClaimed) return names.next();
      // A repeat shares the outcome of its original. To wait for that here would hold up the queue for a whole commit.
      original = key.findOriginal(sequence, claim);
      if (original?.name !== undefined) return { done: true, value: original.name };
      isClaimed = (key.isLocked || this.#openKeys.size < MAX_OPEN_KEYS) && key.tryClaim(sequence, claim);
      if (!isClaimed) return { value: undefined };
      this.#openKeys.add(key);
      const name = claim.name = key.findPublishedName(sequence, this.nextTimeNs);
      return name === undefined ? names.next() : { done: true, value: name };
    };
    const onStaged = (name: string, file: Deno.FsFile) => {
      const dated = (options.time ?? options.due) &&
        { time: formatTime(this.nextTimeNs()), fileId: formatFileId(file.statSync()) };
      key.record({ name, sequence, oldest, isDelayed, isCommitted: false, ...dated });
      claim.name = name;
    };
    const store = async () => {
      const published = await this.#store(topic, payload, options, {
        ready: key.ready,
        names: { next },
        onStaged,
        syncFirst: key.sync,
        onFailed: (error) => claim.failure = { error },
        findFailure: () => original?.failure,
      });
      if (isClaimed) {
        // The retry of a delayed event may be overdue. It then has not synced the directory of its original.
        if (key.isDelayed !== isDelayed) await syncIfReadable(`${isDelayed ? this.path : this.delayed.path}/events`);
        key.commit(sequence);
        if (claim.sync) await key.sync();
      } else await original?.result;
      return published;
    };
    try {
      return await (claim.result = store());
    } finally {
      if (isClaimed) key.release(sequence);
      if (!key.isLocked) this.#openKeys.delete(key);
      if (--key.users === 0) {
        this.#keys.delete(mapKey);
        if (key.isNew) await removeStaleKeysIfDue(this.path, kind === "days" ? kind : "minutes");
      }
    }
  }

  /** Whether an event has this payload. An event that this process cannot read counts as another one. */
  #hasPayload(name: string, payload: Uint8Array): boolean {
    try {
      const storedPayload = readRegularFile(`${this.path}/events/${name}`, true, payload.length);
      return storedPayload.length === payload.length && isSameBytes(storedPayload, payload);
    } catch (error) {
      if (isOutOfDescriptors(error)) throw error;
      return false;
    }
  }
}

/** Compares byte strings of one length. `every` takes 20 times as long. */
function isSameBytes(one: Uint8Array, other: Uint8Array): boolean {
  for (let at = 0; at < one.length; at++) if (one[at] !== other[at]) return false;
  return true;
}

/**
 * Checks on another process that writes the same event. Removes the file of a killed one.
 *
 * @param temporary the path of the file that is being written
 * @param waitedMs how long the caller has waited, in milliseconds
 * @returns `"stuck"` if waiting is of no use
 */
function checkOtherWriter(temporary: string, waitedMs: number): "writing" | "gone" | "stuck" {
  const info = ignoreNotFound(() => Deno.lstatSync(temporary));
  if (info === undefined) return "gone";
  if (isLocked(temporary)) return waitedMs < OTHER_WRITER_TIMEOUT_MS ? "writing" : "stuck";
  // A date far in the future is wrong, so do not wait until then.
  if (Math.abs(Date.now() - (info.mtime?.getTime() ?? 0)) <= ABANDONED_FILE_AGE_MS) {
    // Another user may change the file repeatedly.
    return waitedMs < 2 * ABANDONED_FILE_AGE_MS ? "writing" : "stuck";
  }
  try {
    ignoreNotFound(() => Deno.removeSync(temporary));
    return "gone";
  } catch {
    // It belongs to another user.
    return "stuck";
  }
}

function isLocked(path: string): boolean {
  try {
    using file = openRegularFile(path);
    return !file.tryLockSync(false);
  } catch (error) {
    if (isOutOfDescriptors(error)) throw error;
    return false;
  }
}
