/**
 * The filter subjects of a consumer whose subscribers come and go, as the clients of a hub do. Each change takes a new
 * consumer. So the subjects are coarse: one stands for all topics with the same first segment.
 *
 * @module
 */
import { realTime, type Timer } from "../../../platform/time/clock.ts";
import { coversSubject, filterToSubjects, topicToSubject, toUnusedSubject } from "../subject.ts";
import type { Stream } from "./stream.ts";

/** Maximum number of subjects; beyond it, the consumer reads all events. A server needs 8 ms for 100, 387 for 1,000. */
const MAX_SUBJECTS = 128;

/**
 * Time until unwanted subjects are dropped, in milliseconds. A client that reconnects often finds its subject there.
 */
const LINGER_MS = 1000;

/** The combined filters of one tail's subscribers. They add and delete filters, and the tail applies the changes. */
export class StreamInterest {
  /** Whether the tail should replace its consumer. */
  hasChanged = false;
  /**
   * Set from a lost connection until the next consumer has caught up. That consumer reads the skipped events again,
   * also for filters that have been added since.
   */
  recovery: PromiseWithResolvers<void> | undefined;
  readonly #stream: Stream;
  /** Number of filters for each coarse filter. */
  readonly #referenceCounts = new Map<string, number>();
  /** The coarse filters that await a consumer. */
  readonly #pending = new Map<string, PromiseWithResolvers<void>>();
  /** The subjects of the current consumer. */
  #subjects: readonly string[] = [];
  /** The subjects whose events the tail passes on while a new consumer catches up; `undefined` stands for all. */
  #confirmedSubjects: readonly string[] | undefined;
  /** Wakes the tail, while one runs. */
  #onChange: (() => void) | undefined;
  #lingerTimer: Timer | undefined;

  constructor(stream: Stream) {
    this.#stream = stream;
    const onDisconnect = () => {
      if (this.isFollowed) this.recovery ??= Promise.withResolvers();
      this.#resolveAllPending();
    };
    stream.connection.addListener({ onDisconnect, onLost: this.#stopWaiting });
  }

  /** Whether a tail follows these events. */
  get isFollowed(): boolean {
    return this.#onChange !== undefined;
  }

  // The subscribers' side.

  /** Adds a filter. A filter that is added several times has to be deleted as often. */
  add(filter: string): void {
    const coarse = toCoarseFilter(filter);
    const count = this.#referenceCounts.get(coarse) ?? 0;
    this.#referenceCounts.set(coarse, count + 1);
    // After an outage, the next consumer has the filter, and begins where the last one ended.
    const mayWait = count === 0 && this.isFollowed && this.#stream.connection.isConnected;
    if (mayWait && !this.#isDelivered(coarse)) {
      this.#pending.set(coarse, Promise.withResolvers());
      this.#reportChange();
    }
  }

  /** Resolves once the tail has each new event for an added filter; `undefined` if that is so already. */
  waitUntilActive(filter: string): Promise<void> | undefined {
    return this.#pending.get(toCoarseFilter(filter))?.promise;
  }

  /** Deletes an added filter. */
  delete(filter: string): void {
    const coarse = toCoarseFilter(filter);
    const count = this.#referenceCounts.get(coarse) ?? 0;
    if (count > 1) return void this.#referenceCounts.set(coarse, count - 1);
    this.#referenceCounts.delete(coarse);
    this.#resolvePending(coarse);
    if (!this.isFollowed) return;
    this.#lingerTimer ??= realTime.setTimeout(() => {
      this.#lingerTimer = undefined;
      const neededSubjects = this.listSubjects();
      if (this.#subjects.some((subject) => !neededSubjects.includes(subject))) this.#reportChange();
    }, LINGER_MS);
  }

  /** Returns subjects that include all wanted events. */
  listSubjects(): readonly string[] {
    const { prefix } = this.#stream;
    // The consumer's heartbeats still report where the stream ends.
    if (this.#referenceCounts.size === 0) return [toUnusedSubject(prefix)];
    if (this.#referenceCounts.size > MAX_SUBJECTS) return [`${prefix}.>`];
    return this.#stream.toFilterSubjects([...this.#referenceCounts.keys()], MAX_SUBJECTS);
  }

  // The tail's side.

  /** Reports changes to a tail until its signal is aborted. */
  watch(onChange: () => void, signal: AbortSignal): void {
    this.#onChange = onChange;
    signal.addEventListener("abort", () => {
      realTime.clearTimeout(this.#lingerTimer);
      this.#onChange = this.#lingerTimer = undefined;
      this.#stopWaiting();
    });
  }

  /** Returns the subjects of the next consumer. */
  updateSubjects(): readonly string[] {
    this.hasChanged = false;
    return this.#subjects = this.listSubjects();
  }

  /** Whether the previous consumer covered a topic. Stored events of other topics are older than their subscribers. */
  wasSubscribed(topic: string): boolean {
    return this.#confirmedSubjects === undefined ||
      isCovered(this.#confirmedSubjects, topicToSubject(this.#stream.prefix, topic));
  }

  /** Records that the consumer has caught up, so that the tail passes on all its further events. */
  confirm(): void {
    if (!this.#stream.connection.isConnected) return;
    this.#confirmedSubjects = this.#subjects;
    this.#endRecovery();
    for (const coarse of this.#pending.keys()) if (this.#isDelivered(coarse)) this.#resolvePending(coarse);
  }

  /**
   * Resolves the waits of all new filters, which must not wait for an unreachable server. They receive all events of
   * the next consumer.
   */
  #resolveAllPending(): void {
    this.#confirmedSubjects = undefined;
    for (const coarse of this.#pending.keys()) this.#resolvePending(coarse);
  }

  readonly #stopWaiting = () => {
    this.#resolveAllPending();
    this.#endRecovery();
  };

  #endRecovery(): void {
    this.recovery?.resolve();
    this.recovery = undefined;
  }

  #isDelivered(coarse: string): boolean {
    return filterToSubjects(this.#stream.prefix, coarse).every((subject) =>
      isCovered(this.#subjects, subject) && isCovered(this.#confirmedSubjects ?? this.#subjects, subject)
    );
  }

  #resolvePending(coarse: string): void {
    this.#pending.get(coarse)?.resolve();
    this.#pending.delete(coarse);
  }

  #reportChange(): void {
    this.hasChanged = true;
    this.#onChange?.();
  }
}

/** Widens a filter to all topics with its first segment. */
function toCoarseFilter(filter: string): string {
  const dot = filter.indexOf(".");
  return dot < 0 ? filter : `${filter.slice(0, dot)}.>`;
}

function isCovered(subjects: readonly string[], subject: string): boolean {
  return subjects.some((pattern) => coversSubject(pattern, subject));
}
