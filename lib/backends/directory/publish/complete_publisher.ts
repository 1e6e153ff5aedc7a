/**
 * Publishes into a directory with all options of an event: headers, the time of a copy, and a deduplication id.
 * `ollie pub` loads it only for these.
 *
 * @module
 */
import type { PublishOptions } from "../../../bus/bus.ts";
import { RefusedEventError } from "../../../bus/errors.ts";
import { checkedHeaders } from "../../../bus/event/headers.ts";
import { canonicalTime, dueTime, momentOf } from "../../../bus/event/parse_time.ts";
import { checkedPayload, payloadBytes } from "../../../bus/event/payload.ts";
import { type Clock, formatTime } from "../../../bus/event/time.ts";
import { checkTopic } from "../../../bus/event/topic.ts";
import { recurrenceOf } from "../../../bus/recurrence.ts";
import { isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { readPlain } from "../../../internal/files/plain_file.ts";
import { DirectoryDelayedEvents } from "../delayed/delayed_events.ts";
import { formatName, timeOf } from "../name.ts";
import { IdempotencyKey, removeOldKeys } from "./idempotency_key.ts";
import { type DirectoryPublished, DirectoryPublisher, originOf } from "./publisher.ts";

/**
 * Time after which a temporary file counts as left by a killed process, in milliseconds. Writing an event takes less
 * than a millisecond.
 */
const ABANDONED_MS = 2000;

/** Time between two looks at the temporary file of another process, in milliseconds. */
const LOOK_MS = 1;

/** Publishes into one directory, with all options. */
export class CompletePublisher extends DirectoryPublisher {
  /** The delayed events of the directory. */
  readonly delayed: DirectoryDelayedEvents;

  /**
   * @param path the directory
   * @param clock as {@linkcode DirectoryPublisher} takes it
   */
  constructor(path: string, clock?: Clock) {
    super(path, clock);
    this.delayed = new DirectoryDelayedEvents(path, clock);
  }

  /**
   * Publishes one event, of any length.
   *
   * With `time`, an event of the same time, topic and payload is not written again. `deduplicationId` then has no
   * effect. With `due` or `cron`, the event waits in `later/`, and `isNew` is `false`.
   *
   * @throws {RefusedEventError} If the headers or the time are not valid.
   * @throws as {@linkcode DirectoryPublisher.publish} does
   */
  override async publish(
    topic: string,
    payload: Uint8Array | string,
    options: PublishOptions = {},
  ): Promise<DirectoryPublished> {
    const { headers, time, deduplicationId } = options;
    checkTopic(topic);
    const bytes = payloadBytes(topic, payload);
    const checked = headers === undefined ? options : { ...options, headers: checkedHeaders(topic, headers) };
    const recurrence = recurrenceOf(topic, options);
    if (recurrence !== undefined) {
      const add = () => this.delayed.recurring.add(topic, checkedPayload(topic, bytes), { ...checked, ...recurrence });
      return { ...await this.attempt(add), isNew: false };
    }
    const due = dueTime(topic, options);
    if (due !== undefined) return await this.attempt(() => this.delayed.add(topic, bytes, due, checked));
    if (time !== undefined) return await this.#copy(topic, bytes, time, checked);
    if (deduplicationId === undefined) return await super.publish(topic, bytes, checked);
    return await this.attempt(async () => {
      const published = await this.#publishOnce(topic, bytes, deduplicationId, checked);
      if (published.isNew) await removeOldKeys(this.path, options.deduplicationWindow);
      return published;
    });
  }

  /** Publishes a copy, unless the directory has it. */
  async #copy(
    topic: string,
    payload: Uint8Array,
    time: string,
    options: PublishOptions,
  ): Promise<DirectoryPublished> {
    const canonical = canonicalTime(time);
    if (canonical === undefined) {
      const expected = "such as 2026-05-08T12:34:56.123456789Z";
      throw new RefusedEventError(
        `cannot publish ${JSON.stringify(topic)}: ${JSON.stringify(time)} is not a time ${expected}`,
      );
    }
    // The directory may have the event from elsewhere: `ollie pub --json` may have copied it before a link does, or the
    // reverse.
    const unlinked = options.headers === undefined ? "published" : "headed";
    const [origin, other] = options.via === undefined ? [unlinked, "linked"] as const : ["linked", unlinked] as const;
    return await this.attempt(async () => {
      // An attempt to publish takes longer than a look at the name. So look first, unless the time is probably free.
      let isLikelyFree = true;
      const waitUntil = performance.now() + ABANDONED_MS;
      for (let moment = momentOf(canonical);;) {
        // This loop can take long: ten thousand events may have the same time, and each payload may have 10 MiB.
        if (isTurnOver()) await yieldToEventLoop();
        const name = formatName(moment, topic, origin);
        const otherName = formatName(moment, topic, other);
        if (isLikelyFree && !this.#has(otherName) && this.publishAs(name, payload, options)) {
          return { id: name, time: formatTime(moment), isNew: true };
        }
        const there = [name, otherName].filter((name) => this.#has(name));
        const same = there.find((name) => this.#hasPayload(name, payload));
        if (same !== undefined) return { id: same, time: formatTime(moment), isNew: false };
        isLikelyFree = there.length === 0;
        // Another user may change the temporary file again and again.
        const mayWait = isLikelyFree && performance.now() < waitUntil;
        if (!mayWait || !await awaitWriter(`${this.path}/tmp/${name}`)) moment++;
      }
    });
  }

  /** Publishes an event, unless one with the same deduplication id was published lately. */
  async #publishOnce(
    topic: string,
    payload: Uint8Array,
    deduplicationId: string,
    options: PublishOptions,
  ): Promise<DirectoryPublished> {
    using key = await IdempotencyKey.open(this.path, deduplicationId, options.deduplicationWindow);
    const now = this.nextMoment();
    const known = key.published(now, (name) => this.#has(name));
    if (known !== undefined) return { id: known, time: timeOf(known), isNew: false };
    for (let moment = now;; moment = this.nextMoment()) {
      const name = formatName(moment, topic, originOf(options));
      key.begin(name);
      if (!this.publishAs(name, payload, options)) continue;
      key.end();
      return { id: name, time: formatTime(moment), isNew: true };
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
    } catch {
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
 * Waits a moment for another process that writes the same event. Removes what a killed one has left.
 *
 * @param temporary the path of the file that is being written
 * @returns `false` if the file stays, since it belongs to another user
 */
async function awaitWriter(temporary: string): Promise<boolean> {
  const info = unlessMissing(() => Deno.lstatSync(temporary));
  if (info === undefined) return true;
  // A date far in the future is wrong, so do not wait until then.
  if (Math.abs(Date.now() - (info.mtime?.getTime() ?? 0)) <= ABANDONED_MS) {
    await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
    return true;
  }
  try {
    unlessMissing(() => Deno.removeSync(temporary));
    return true;
  } catch {
    return false;
  }
}
