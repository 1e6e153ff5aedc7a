/**
 * Publishes into a directory with all options of an event: headers, the time of a copy, and a deduplication id.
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
import { Semaphore } from "../../../platform/async/semaphore.ts";
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import { openRegularFile, readRegularFile } from "../../../platform/files/regular_file.ts";
import { isOutOfDescriptors } from "../../../platform/runtime/errors.ts";
import { parseEpochNs } from "../../../platform/time/parse.ts";
import { DirectoryDelayedEvents } from "../delayed/delayed_events.ts";
import { formatName, ORIGINS } from "../name.ts";
import { ABANDONED_FILE_AGE_MS, findOrigin, type NewEvent } from "./event_writer.ts";
import { IdempotencyKey, removeStaleKeysIfDue } from "./idempotency_key.ts";
import { DirectoryPublisher, type DirectoryPublisherOptions, type WriteOptions } from "./publisher.ts";

/** Maximum time to wait for a process that is alive and writes the same event, in milliseconds. It may be stopped. */
const OTHER_WRITER_TIMEOUT_MS = 10_000;

/** Maximum number of idempotency keys that are open at once. */
const MAX_OPEN_KEYS = 64;

/** Publishes into one directory, with all options. */
export class CompletePublisher extends DirectoryPublisher {
  /** The delayed events of the directory. */
  readonly delayed: DirectoryDelayedEvents;
  readonly #openKeySlots = new Semaphore(MAX_OPEN_KEYS);
  readonly #keyLockMutex = new Semaphore(1);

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
    const { due, time, deduplicationId } = checkedOptions;
    if (recurrence !== undefined) {
      const { recurring } = this.delayed;
      return recurring.add(topic, validatePayload(topic, bytes), { ...checkedOptions, ...recurrence });
    }
    if (due !== undefined) return this.delayed.add(topic, bytes, due, checkedOptions);
    const names = time === undefined
      ? this.generateNames(topic, checkedOptions)
      : this.#generateCopyNames(topic, bytes, parseEpochNs(time), checkedOptions);
    if (deduplicationId === undefined) return this.write(topic, bytes, checkedOptions, { names });
    return this.#publishDeduplicated(topic, bytes, names, { ...checkedOptions, deduplicationId });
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
      if (isLikelyFree && !otherNames.some((name) => this.#statEvent(name))) yield name;
      const existingNames = spellings.filter((name) => this.#statEvent(name));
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

  /** Publishes an event, unless one with the same deduplication id was published recently. */
  async #publishDeduplicated(
    topic: string,
    payload: Uint8Array,
    names: NewEvent["names"],
    options: WriteOptions & { readonly deduplicationId: string },
  ): Promise<Published> {
    const { deduplicationId, time } = options;
    // Enqueue before the key is locked, to preserve the order of the calls.
    let lockedKey: IdempotencyKey | undefined;
    let publishedName: string | undefined;
    const opening = Promise.withResolvers<IdempotencyKey>();
    const ready = opening.promise.then((key) => {
      publishedName = key.findPublishedName(this.nextTimeNs(), (name) => this.#statEvent(name));
      lockedKey = key;
    });
    // The writer reports the failure when the event reaches the head of the queue.
    ready.catch(() => {});
    const writing = this.write(topic, payload, options, {
      ready,
      names: {
        next: () => {
          if (lockedKey === undefined) return { value: undefined };
          return publishedName === undefined ? names.next() : { done: true, value: publishedName };
        },
      },
      onStaged: (name, file) =>
        lockedKey?.recordName(name, time === undefined ? undefined : { now: this.nextTimeNs(), file: file.statSync() }),
      syncFirst: async () => await (await opening.promise).sync(),
    });
    const committing = this.#openKeySlots.run(async () => {
      // Keys are locked in order. Otherwise a later event with the same id could hold the key of an earlier one.
      opening.resolve(
        this.#keyLockMutex.run(() => IdempotencyKey.open(this.path, deduplicationId, options.deduplicationWindow)),
      );
      using key = await opening.promise;
      await writing;
      await key.commit(options.sync !== false);
    });
    await Promise.allSettled([writing, committing]);
    await committing;
    await removeStaleKeysIfDue(this.path, options.deduplicationWindow);
    return await writing;
  }

  #statEvent(name: string): Deno.FileInfo | undefined {
    return ignoreNotFound(() => Deno.lstatSync(`${this.path}/events/${name}`));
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
