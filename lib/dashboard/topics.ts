/**
 * The state of each topic: its last event, and its rate. The number of topics is unbounded, so the page keeps the
 * latest.
 *
 * @module
 */
import { copyString } from "../platform/encoding/bytes.ts";
import { isInFuture } from "../platform/time/clock.ts";
import { formatPayloadPreview } from "./events/payload.ts";
import type { PageEvent } from "./events/ring.ts";
import type { Search } from "./events/search.ts";
import { splitName } from "./format.ts";

/** Number of seconds over which a rate is taken. */
const RATE_WINDOW_SECONDS = 10;

/**
 * Maximum length of a topic's envelope. Of a longer one, the start of the payload is kept, so that 20,000 of them fit
 * in a tab.
 */
const MAX_ENVELOPE_CHARACTERS = 4000;
const TRUNCATED_PAYLOAD_CHARACTERS = 2000;

/** The state of one topic. */
export interface Topic {
  readonly name: string;
  /** The envelope of its last event. */
  line: string;
  /** When that was published: ISO 8601, UTC. */
  time: string;
  /** When that expires, on the clock of `performance.now()`. The topic is then dropped. */
  deadline?: number;
  /** Number of events in the last {@linkcode RATE_WINDOW_SECONDS} seconds, without the present one. */
  recent: number;
}

/** The topics of the latest events. */
export class Topics {
  /** The topics by name. The one that received an event last is at the end. */
  readonly #topics = new Map<string, Topic>();
  /** The start that similar topics share, by {@linkcode toSimilarityKey}. */
  readonly #sharedStarts = new Map<string, string>();
  /** Counts of the present second. */
  #currentCounts = new Map<Topic, number>();
  /** Counts of the {@linkcode SPARKLINE_SECONDS} before, the oldest first. */
  readonly #countHistory: Map<Topic, number>[] = [];
  #now: number;
  readonly #start: number;
  readonly #maxTopics: number;
  /** Whether there have been more topics than it keeps. */
  overflowed = false;

  /**
   * @param max maximum number of topics
   * @param now the present second, since 1970
   */
  constructor(max: number, now: number) {
    this.#maxTopics = max;
    this.#now = now;
    this.#start = now;
  }

  /** Number of topics. */
  get size(): number {
    return this.#topics.size;
  }

  /** Number of seconds that the rates cover by now. */
  get windowSeconds(): number {
    return Math.max(1, Math.min(RATE_WINDOW_SECONDS, this.#now - this.#start));
  }

  /**
   * Records an event.
   *
   * @param event its topic, time and envelope
   * @param isLive whether it was received when it was published, so that it counts for the rate
   */
  add({ topic: name, time, line, deadline }: PageEvent, isLive: boolean): void {
    let topic = this.#topics.get(name);
    if (topic === undefined) this.#addName(name);
    if (topic === undefined) topic = { name, line: "", time: "", recent: 0 };
    else this.#topics.delete(name);
    this.#topics.set(name, topic);
    if (time >= topic.time || isInFuture(topic.time)) {
      // The line may be a slice that would keep its whole frame in memory.
      topic.line = line.length > MAX_ENVELOPE_CHARACTERS ? truncateEnvelope(line) : copyString(line);
      topic.time = time;
      topic.deadline = deadline;
    }
    if (isLive) this.#currentCounts.set(topic, (this.#currentCounts.get(topic) ?? 0) + 1);
    if (this.#topics.size <= this.#maxTopics) return;
    this.overflowed = true;
    // Drops a tenth at once: to find the oldest topic, a `Map` iterator skips over all deleted entries.
    for (const oldest of this.#topics.keys()) {
      if (this.#topics.size <= this.#maxTopics * 0.9) break;
      this.#delete(oldest);
    }
  }

  #delete(name: string): void {
    this.#topics.delete(name);
    this.#sharedStarts.delete(toSimilarityKey(name));
  }

  #addName(name: string): void {
    const key = toSimilarityKey(name);
    const shared = this.#sharedStarts.get(key) ?? name;
    let length = 0;
    while (length < shared.length && shared.codePointAt(length) === name.codePointAt(length)) length++;
    this.#sharedStarts.set(key, shared.slice(0, length));
  }

  /** Returns the length of the start that a topic shares with similar ones, less the word in which they differ. */
  getSharedLength(name: string): number {
    const shared = this.#sharedStarts.get(toSimilarityKey(name)) ?? name;
    return shared === name ? 0 : shared.search(/[.:/]?[^.:/]{0,6}$/u);
  }

  /**
   * Records that time has passed.
   *
   * @param now the present second
   */
  advance(now: number): void {
    for (const topic of now > this.#now ? this.#topics.values() : []) {
      if (topic.deadline !== undefined && topic.deadline <= performance.now()) this.#delete(topic.name);
    }
    for (let elapsed = Math.min(now - this.#now, SPARKLINE_SECONDS + 1); elapsed > 0; elapsed--) {
      for (const [topic, count] of this.#currentCounts) topic.recent += count;
      this.#countHistory.push(this.#currentCounts);
      this.#currentCounts = new Map();
      for (const [topic, count] of this.#countHistory.at(-1 - RATE_WINDOW_SECONDS) ?? []) topic.recent -= count;
      if (this.#countHistory.length > SPARKLINE_SECONDS) this.#countHistory.shift();
    }
    this.#now = Math.max(now, this.#now);
  }

  /** Returns the number of live events of a topic in each of the last seconds, the oldest first. */
  getCountHistory(topic: Topic): number[] {
    return this.#countHistory.map((counts) => counts.get(topic) ?? 0);
  }

  /** Returns the topics that match a search. */
  listMatching({ matches }: Pick<Search, "matches">): Topic[] {
    return [...this.#topics.values()].filter(({ name, line }) => matches(name, line));
  }
}

/** Returns the same key for names that could look alike if they were cut in the middle. */
function toSimilarityKey(name: string): string {
  return `${name.slice(0, 8)} ${splitName(name)[1]}`;
}

/**
 * Returns the first few of some topics, in a given order.
 *
 * @param length maximum number of topics
 * @param order one of {@linkcode SORT_ORDERS}
 */
export function selectTopTopics(topics: readonly Topic[], length: number, order: TopicOrder): Topic[] {
  let found: Topic[] = [];
  /** The last of the first `length` topics so far. A topic after it cannot be one of them. */
  let last: Topic | undefined;
  for (const topic of topics) {
    if (last !== undefined && order(topic, last) > 0) continue;
    found.push(topic);
    if (found.length < 4 * length) continue;
    found = found.sort(order).slice(0, length);
    last = found[length - 1];
  }
  return found.sort(order).slice(0, length);
}

/** Makes an envelope that has the start of the payload as text. */
function truncateEnvelope(line: string): string {
  return JSON.stringify({
    type: "shortened",
    id: "",
    payload: formatPayloadPreview(line, TRUNCATED_PAYLOAD_CHARACTERS),
  });
}

/** Compares two topics, as `Array.sort` needs it. */
export type TopicOrder = (a: Topic, b: Topic) => number;

const byName: TopicOrder = (a, b) => a.name < b.name ? -1 : 1;
const byTime: TopicOrder = (a, b) => a.time === b.time ? byName(a, b) : a.time < b.time ? 1 : -1;

/** The orders in which topics can be shown. */
export const SORT_ORDERS: Readonly<Record<string, TopicOrder>> = {
  rate: (a, b) => b.recent - a.recent || byTime(a, b),
  seen: byTime,
  topic: byName,
};

/** Number of seconds in a sparkline: its width in its own units. */
export const SPARKLINE_SECONDS = 60;
/** Its height, in its own units. */
export const SPARKLINE_HEIGHT = 16;
/** Minimum number of events for a bar of full height, so that a single event is a low bar. */
const MIN_SPARKLINE_SCALE = 4;

/**
 * Draws a sparkline, with a bar for each second.
 *
 * @param counts events in each of the last seconds, the oldest first
 * @returns the path, which is empty if there were no events
 */
export function formatSparklinePath(counts: readonly number[]): string {
  const highest = Math.max(MIN_SPARKLINE_SCALE, ...counts);
  const begin = SPARKLINE_SECONDS - counts.length;
  return counts.map((count, at) => {
    if (count === 0) return "";
    const height = Math.max(1.5, count / highest * SPARKLINE_HEIGHT).toFixed(1);
    return `M${begin + at} ${SPARKLINE_HEIGHT}v-${height}h1v${height}z`;
  }).join("");
}
