/**
 * Publishes into a directory with all options of an event: headers, the time of a copy, and a deduplication id.
 * `ollie pub` loads it only for these.
 *
 * @module
 */
import { isTurnOver } from "../../../async/event_loop.ts";
import { Semaphore } from "../../../async/semaphore.ts";
import type { Published, PublishOptions } from "../../../bus/bus.ts";
import { dueTime } from "../../../bus/publish/options.ts";
import { recurrenceOf } from "../../../bus/publish/recurrence.ts";
import { RefusedEventError } from "../../../errors/bus_error.ts";
import { checkedHeaders } from "../../../event/headers.ts";
import { checkedPayload, payloadBytes } from "../../../event/payload.ts";
import { checkTopic } from "../../../event/topic.ts";
import { unlessMissing } from "../../../files/paths.ts";
import { openPlain, readPlain } from "../../../files/plain_file.ts";
import { isOutOfFiles } from "../../../runtime/errors.ts";
import { canonicalTime, momentOf } from "../../../time/parse.ts";
import { DirectoryDelayedEvents } from "../delayed/delayed_events.ts";
import { formatName } from "../name.ts";
import { ABANDONED_MS, type NewEvent } from "./event_writer.ts";
import { IdempotencyKey, removeOldKeys } from "./idempotency_key.ts";
import { DirectoryPublisher, type DirectoryPublisherOptions, type WriteOptions } from "./publisher.ts";

/** Maximum time to wait for a process that is alive and writes the same event, in milliseconds. It may be stopped. */
const WRITER_MS = 10_000;

/** Maximum number of idempotency keys that are open at once. */
const MAX_OPEN_KEYS = 64;

/** Publishes into one directory, with all options. */
export class CompletePublisher extends DirectoryPublisher {
  /** The delayed events of the directory. */
  readonly delayed: DirectoryDelayedEvents;
  readonly #keys = new Semaphore(MAX_OPEN_KEYS);
  readonly #locking = new Semaphore(1);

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
  protected override begin(
    topic: string,
    payload: Uint8Array | string,
    options: WriteOptions = {},
  ): Promise<Published> {
    const { headers, time, deduplicationId, sync = this.sync } = options;
    checkTopic(topic);
    const bytes = payloadBytes(topic, payload);
    const checked = { ...options, sync, headers: headers && checkedHeaders(topic, headers) };
    const recurrence = recurrenceOf(topic, options);
    if (recurrence !== undefined) {
      const { recurring } = this.delayed;
      return recurring.add(topic, checkedPayload(topic, bytes), { ...checked, ...recurrence });
    }
    const due = dueTime(topic, options);
    if (due !== undefined) return this.delayed.add(topic, bytes, due, checked);
    if (time !== undefined) {
      const names = this.#namesOfCopy(topic, bytes, parseMoment(topic, time), checked);
      return this.write(topic, bytes, checked, { names });
    }
    if (deduplicationId === undefined) return super.begin(topic, bytes, checked);
    return this.#publishOnce(topic, bytes, deduplicationId, checked);
  }

  /** Yields the names that a copy may have. Returns that of the same event, if the directory has it. */
  *#namesOfCopy(
    topic: string,
    payload: Uint8Array,
    first: bigint,
    options: PublishOptions,
  ): Generator<string | undefined, string> {
    // The directory may have the event from elsewhere: `ollie pub --json` may have copied it before a link does, or the
    // reverse.
    const unlinked = options.headers === undefined ? "published" : "headed";
    const [origin, other] = options.via === undefined ? [unlinked, "linked"] as const : ["linked", unlinked] as const;
    // Staging an event costs more than `lstat`. So check the name first, unless the time is probably free.
    let isLikelyFree = true;
    const began = performance.now();
    for (let moment = first;;) {
      const name = formatName(moment, topic, origin);
      const otherName = formatName(moment, topic, other);
      while (this.writer.isStaged(name) || this.writer.isStaged(otherName)) yield undefined;
      if (isLikelyFree && !this.#has(otherName)) yield name;
      const there = [name, otherName].filter((name) => this.#has(name));
      const same = there.find((name) => this.#hasPayload(name, payload));
      if (same !== undefined) return same;
      isLikelyFree = there.length === 0;
      const writer = isLikelyFree ? checkWriter(`${this.path}/tmp/${name}`, performance.now() - began) : "stuck";
      if (writer === "stuck") moment++;
      // This loop can take long: ten thousand events may have the same time, and each payload may have 10 MiB.
      if (writer === "writing" || isTurnOver()) yield undefined;
    }
  }

  /** Publishes an event, unless one with the same deduplication id was published recently. */
  async #publishOnce(
    topic: string,
    payload: Uint8Array,
    deduplicationId: string,
    options: WriteOptions,
  ): Promise<Published> {
    // Enqueue before the key is locked, to preserve the order of the calls.
    let names: NewEvent["names"] | undefined;
    const opening = Promise.withResolvers<IdempotencyKey>();
    const ready = opening.promise.then((key) => void (names = this.#namesUnderKey(key, topic, options)));
    // The writer reports the failure when the event reaches the head of the queue.
    ready.catch(() => {});
    const writing = this.write(topic, payload, options, {
      ready,
      names: { next: () => names?.next() ?? { value: undefined } },
      syncFirst: async () => await (await opening.promise).sync(),
    });
    const committing = this.#keys.run(async () => {
      // Keys are locked in order. Otherwise a later event with the same id could hold the key of an earlier one.
      opening.resolve(
        this.#locking.run(() => IdempotencyKey.open(this.path, deduplicationId, options.deduplicationWindow)),
      );
      using key = await opening.promise;
      await writing;
      await key.commit(options.sync !== false);
    });
    await Promise.allSettled([writing, committing]);
    await committing;
    await removeOldKeys(this.path, options.deduplicationWindow);
    return await writing;
  }

  /** Yields fresh names, and records each in a key. Returns the name that the key has already, if any. */
  *#namesUnderKey(key: IdempotencyKey, topic: string, options: PublishOptions): Generator<string, string> {
    const known = key.published(this.nextMoment(), (name) => this.#has(name));
    if (known !== undefined) return known;
    for (const names = this.freshNames(topic, options);;) {
      const { value: name } = names.next();
      key.begin(name);
      yield name;
    }
  }

  #has(name: string): boolean {
    return unlessMissing(() => Deno.lstatSync(`${this.path}/events/${name}`)) !== undefined;
  }

  /** Whether an event has this payload. An event that this process cannot read counts as another one. */
  #hasPayload(name: string, payload: Uint8Array): boolean {
    try {
      const there = readPlain(`${this.path}/events/${name}`, true, payload.length);
      return there.length === payload.length && isSameBytes(there, payload);
    } catch (error) {
      if (isOutOfFiles(error)) throw error;
      return false;
    }
  }
}

/** Compares byte strings of one length. `every` takes 20 times as long. */
function isSameBytes(one: Uint8Array, other: Uint8Array): boolean {
  for (let at = 0; at < one.length; at++) if (one[at] !== other[at]) return false;
  return true;
}

function parseMoment(topic: string, time: string): bigint {
  const canonical = canonicalTime(time);
  if (canonical !== undefined) return momentOf(canonical);
  const reason = `${JSON.stringify(time)} is not a time such as 2026-05-08T12:34:56.123456789Z`;
  throw new RefusedEventError(`cannot publish ${JSON.stringify(topic)}: ${reason}`);
}

/**
 * Checks on another process that writes the same event. Removes the file of a killed one.
 *
 * @param temporary the path of the file that is being written
 * @param waitedMs how long the caller has waited, in milliseconds
 * @returns `"stuck"` if waiting is of no use
 */
function checkWriter(temporary: string, waitedMs: number): "writing" | "gone" | "stuck" {
  const info = unlessMissing(() => Deno.lstatSync(temporary));
  if (info === undefined) return "gone";
  if (isLocked(temporary)) return waitedMs < WRITER_MS ? "writing" : "stuck";
  // A date far in the future is wrong, so do not wait until then.
  if (Math.abs(Date.now() - (info.mtime?.getTime() ?? 0)) <= ABANDONED_MS) {
    // Another user may change the file repeatedly.
    return waitedMs < 2 * ABANDONED_MS ? "writing" : "stuck";
  }
  try {
    unlessMissing(() => Deno.removeSync(temporary));
    return "gone";
  } catch {
    // It belongs to another user.
    return "stuck";
  }
}

function isLocked(path: string): boolean {
  try {
    using file = openPlain(path);
    return !file.tryLockSync(false);
  } catch (error) {
    if (isOutOfFiles(error)) throw error;
    return false;
  }
}
