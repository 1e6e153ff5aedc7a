/**
 * Publishes into a directory with all options of an event: headers, the time of a copy, and a deduplication id.
 * `ollie pub` loads it only for these.
 *
 * @module
 */
import { isTimeSliceOver } from "../../../async/event_loop.ts";
import { Semaphore } from "../../../async/semaphore.ts";
import type { Published, PublishOptions } from "../../../bus/bus.ts";
import { resolveDueTime } from "../../../bus/publish/options.ts";
import { resolveRecurrence } from "../../../bus/publish/recurrence.ts";
import { RefusedEventError } from "../../../errors/bus_error.ts";
import { normalizeHeaders } from "../../../event/headers.ts";
import { toPayloadBytes, validatePayload } from "../../../event/payload.ts";
import { checkTopic } from "../../../event/topic.ts";
import { ignoreNotFound } from "../../../files/paths.ts";
import { openRegularFile, readRegularFile } from "../../../files/regular_file.ts";
import { isOutOfDescriptors } from "../../../runtime/errors.ts";
import { normalizeTime, parseEpochNs } from "../../../time/parse.ts";
import { DirectoryDelayedEvents } from "../delayed/delayed_events.ts";
import { formatName } from "../name.ts";
import { ABANDONED_FILE_AGE_MS, type NewEvent } from "./event_writer.ts";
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

  /** @param path the directory */
  constructor(path: string, options: DirectoryPublisherOptions = {}) {
    super(path, options);
    this.delayed = new DirectoryDelayedEvents(path, options.clock);
  }

  /**
   * With `time`, an event of the same time, topic and payload is not written again. `deduplicationId` then has no
   * effect. With `due` or `cron`, the event waits in `later/`.
   *
   * @throws {RefusedEventError} If the headers or the time are not valid.
   */
  protected override startPublish(
    topic: string,
    payload: Uint8Array | string,
    options: WriteOptions = {},
  ): Promise<Published> {
    const { headers, time, deduplicationId, sync = this.sync } = options;
    checkTopic(topic);
    const bytes = toPayloadBytes(topic, payload);
    const checkedOptions = { ...options, sync, headers: headers && normalizeHeaders(topic, headers) };
    const recurrence = resolveRecurrence(topic, options);
    if (recurrence !== undefined) {
      const { recurring } = this.delayed;
      return recurring.add(topic, validatePayload(topic, bytes), { ...checkedOptions, ...recurrence });
    }
    const due = resolveDueTime(topic, options);
    if (due !== undefined) return this.delayed.add(topic, bytes, due, checkedOptions);
    if (time !== undefined) {
      const names = this.#generateCopyNames(topic, bytes, parseOriginalTime(topic, time), checkedOptions);
      return this.write(topic, bytes, checkedOptions, { names });
    }
    if (deduplicationId === undefined) return super.startPublish(topic, bytes, checkedOptions);
    return this.#publishDeduplicated(topic, bytes, deduplicationId, checkedOptions);
  }

  /** Yields the names that a copy may have. Returns that of the same event, if the directory has it. */
  *#generateCopyNames(
    topic: string,
    payload: Uint8Array,
    originalTimeNs: bigint,
    options: PublishOptions,
  ): Generator<string | undefined, string> {
    // The directory may have the event from elsewhere: `ollie pub --json` may have copied it before a link does, or the
    // reverse.
    const localOrigin = options.headers === undefined ? "published" : "headed";
    const [origin, other] = options.via === undefined
      ? [localOrigin, "linked"] as const
      : ["linked", localOrigin] as const;
    // Staging an event costs more than `lstat`. So check the name first, unless the time is probably free.
    let isLikelyFree = true;
    const startedAt = performance.now();
    for (let timeNs = originalTimeNs;;) {
      const name = formatName(timeNs, topic, origin);
      const otherName = formatName(timeNs, topic, other);
      while (this.writer.isStaged(name) || this.writer.isStaged(otherName)) yield undefined;
      if (isLikelyFree && !this.#hasEventFile(otherName)) yield name;
      const existingNames = [name, otherName].filter((name) => this.#hasEventFile(name));
      const duplicateName = existingNames.find((name) => this.#hasPayload(name, payload));
      if (duplicateName !== undefined) return duplicateName;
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
    deduplicationId: string,
    options: WriteOptions,
  ): Promise<Published> {
    // Enqueue before the key is locked, to preserve the order of the calls.
    let names: NewEvent["names"] | undefined;
    const opening = Promise.withResolvers<IdempotencyKey>();
    const ready = opening.promise.then((key) => void (names = this.#generateKeyedNames(key, topic, options)));
    // The writer reports the failure when the event reaches the head of the queue.
    ready.catch(() => {});
    const writing = this.write(topic, payload, options, {
      ready,
      names: { next: () => names?.next() ?? { value: undefined } },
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

  /** Yields fresh names, and records each in a key. Returns the name that the key has already, if any. */
  *#generateKeyedNames(key: IdempotencyKey, topic: string, options: PublishOptions): Generator<string, string> {
    const publishedName = key.findPublishedName(this.nextTimeNs(), (name) => this.#hasEventFile(name));
    if (publishedName !== undefined) return publishedName;
    for (const names = this.generateNames(topic, options);;) {
      const { value: name } = names.next();
      key.recordName(name);
      yield name;
    }
  }

  #hasEventFile(name: string): boolean {
    return ignoreNotFound(() => Deno.lstatSync(`${this.path}/events/${name}`)) !== undefined;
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

function parseOriginalTime(topic: string, time: string): bigint {
  const canonical = normalizeTime(time);
  if (canonical !== undefined) return parseEpochNs(canonical);
  const reason = `${JSON.stringify(time)} is not a time such as 2026-05-08T12:34:56.123456789Z`;
  throw new RefusedEventError(`cannot publish ${JSON.stringify(topic)}: ${reason}`, { code: "invalid" });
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
