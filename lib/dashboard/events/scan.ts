/**
 * Counts the stored and the live events of a selection, each once. By itself, it reads only the last stored events. The
 * user can have it read them all.
 *
 * Each read counts into a new tally, since a bus can only be read forwards. That tally replaces the shown one as soon
 * as it has more events, so a count only grows while the hub reads.
 *
 * @module
 */
import type { StartPosition } from "../../core/bus/position/position.ts";
import { sleep } from "../../platform/async/timers.ts";
import { BoundedMap } from "../../platform/runtime/bounded_map.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import { parseEpochMs } from "../../platform/time/clock.ts";
import { addNanosecond } from "../format.ts";
import type { Selection } from "./history.ts";
import type { PageEvent } from "./ring.ts";
import type { ReadStored, StoredRequest } from "./stored.ts";
import type { Period } from "./view_hash.ts";

/** Number of the newest events that are read first. They show how large the events are. */
const SAMPLE_EVENTS = 50;
/** Maximum estimated length of the events that a scan reads by itself: the hub sends the payloads, too. */
const MAX_CHARACTERS = 16_000_000;
/** Approximate number of the last stored events that a pass recognizes, if the live connection delivers them later. */
const REMEMBERED_IDS = 20_000;

/** A period, in milliseconds since 1970. */
export type Span = readonly [since: number, until: number];

/** The result of counting events. */
export interface Tally {
  readonly count: number;
  /** @param isLive whether the event was published just now */
  add(event: PageEvent, isLive: boolean): void;
}

/** Options of a {@linkcode Scan}. */
export interface ScanOptions<Result extends Tally> {
  readonly read: ReadStored;
  readonly selection: Selection;
  /** The period of the events. `@default all times` */
  readonly period?: Period;
  /** Returns a recent time of the hub's clock: ISO 8601, UTC. */
  getHubTime(): string;
  createTally(): Result;
  /** Called with each stored event that matches, perhaps several times. */
  onStored(event: PageEvent): void;
  /** Called when a read begins, reports its progress, or ends. */
  onStateChange(): void;
}

/** One read of stored events, with the events that the page has received since it began. */
class Pass<Result extends Tally> {
  readonly tally: Result;
  readonly startedAt = Date.now();
  uncounted: Span | undefined = [-Infinity, this.startedAt];
  /** An event from around the start comes both ways, in either order. These ids show which have been counted. */
  #receivedIds: Set<string | undefined> | undefined;
  readonly #storedIds = new BoundedMap<string | undefined, true>(REMEMBERED_IDS);

  constructor(tally: Result, willRead: boolean) {
    this.tally = tally;
    if (willRead) this.#receivedIds = new Set();
  }

  addReceived(event: PageEvent, isLive: boolean): void {
    if (this.#storedIds.has(event.id)) return;
    this.#receivedIds?.add(event.id);
    this.tally.add(event, isLive);
  }

  addStored(event: PageEvent): void {
    if (this.#receivedIds?.has(event.id)) return;
    this.#storedIds.set(event.id, true);
    this.tally.add(event, false);
  }

  endRead(): void {
    this.#receivedIds = undefined;
  }
}

/** The count of a selection. */
export class Scan<Result extends Tally> {
  /** Why the last read has failed, if it has. */
  error: string | undefined;
  /** The time of the event that the running read has reached, in milliseconds. */
  reachedMs: number | undefined;
  readonly #options: ScanOptions<Result>;
  #shown: Pass<Result>;
  #reading: Pass<Result> | undefined;
  #controller: AbortController | undefined;

  constructor(options: ScanOptions<Result>) {
    this.#options = options;
    this.#shown = new Pass(options.createTally(), false);
  }

  /** The best result so far. */
  get tally(): Result {
    return this.#shown.tally;
  }

  /** The period of the stored events that {@linkcode tally} may lack; `undefined` if it has all. */
  get uncounted(): Span | undefined {
    return this.#shown.uncounted;
  }

  /** When {@linkcode tally} began to count, in milliseconds. */
  get startedAt(): number {
    return this.#shown.startedAt;
  }

  /** Whether stored events are being read. */
  get isRunning(): boolean {
    return this.#controller !== undefined;
  }

  /** Counts an event of the page's live connection, if it matches. Returns whether it does. */
  addReceived(event: PageEvent, isLive: boolean): boolean {
    if (!this.#matches(event)) return false;
    this.#shown.addReceived(event, isLive);
    if (this.#reading !== this.#shown) this.#reading?.addReceived(event, isLive);
    return true;
  }

  /**
   * Counts the last stored events, or fewer if they are large. It never rejects.
   *
   * @param maxEvents maximum number of events of the selection's filters, whether or not they have its texts
   * @param windowEvents number of events to count if there are more than that
   * @param storedEvents number of the stored events, if it is known. That may save the hub two reads
   * @param delayMs time before the first request
   */
  readLast(maxEvents: number, { windowEvents = maxEvents, storedEvents = 0, delayMs = 0 } = {}): Promise<void> {
    return this.#run(async (signal) => {
      await sleep(delayMs, signal);
      const last = Math.min(maxEvents, Math.ceil(MAX_CHARACTERS / await this.#readSample(signal)));
      const fits = storedEvents <= last && await this.#hasAtMost(last, signal);
      const since = fits ? undefined : await this.#findWindowStart(Math.min(last, windowEvents), signal);
      await this.#count(since, signal);
    });
  }

  /** Counts all stored events. It never rejects. */
  readAll(): Promise<void> {
    return this.#run((signal) => this.#count(undefined, signal));
  }

  /** Ends the read. Live events are still counted. */
  stop(): void {
    this.#controller?.abort();
    this.#reading?.endRead();
    this.#controller = this.#reading = this.reachedMs = undefined;
    this.#options.onStateChange();
  }

  get #start(): StartPosition {
    const since = this.#options.period?.since;
    return since === undefined ? "start" : { since };
  }

  /** The filters and the end of each request. The hub would wait for an end in the future. */
  get #request(): { readonly filters: readonly string[]; readonly before?: string } {
    const { selection: { filters }, period: { until } = {} } = this.#options;
    return { filters, before: until !== undefined && parseEpochMs(until) < Date.now() ? until : undefined };
  }

  #matches(event: PageEvent): boolean {
    const { selection, period: { since = "", until } = {} } = this.#options;
    return event.time >= since && (until === undefined || event.time < until) && selection.matches(event);
  }

  async #run(read: (signal: AbortSignal) => Promise<void>): Promise<void> {
    this.stop();
    this.error = undefined;
    const { signal } = this.#controller = new AbortController();
    try {
      await read(signal);
    } catch (error) {
      if (!signal.aborted) this.error = errorMessage(error);
    }
    if (!signal.aborted) this.stop();
  }

  /** Reports the newest matches, and returns the mean length of an event. */
  async #readSample(signal: AbortSignal): Promise<number> {
    let [count, characters] = [0, 0];
    await this.#options.read({ ...this.#request, from: { last: SAMPLE_EVENTS } }, (event) => {
      count++;
      characters += event.line.length;
      if (this.#matches(event)) this.#options.onStored(event);
      return true;
    }, signal);
    return characters / count || 1;
  }

  /** A short read would not show this: the hub also counts events that it does not send. */
  async #hasAtMost(count: number, signal: AbortSignal): Promise<boolean> {
    const [oldest, first] = await Promise.all([
      this.#findFirst({ from: this.#start }, signal),
      this.#findFirst({ from: { last: count } }, signal),
    ]);
    return first?.id === oldest?.id;
  }

  /**
   * Returns a time after which there are at most `count` events; `undefined` if the period has no more. The last events
   * to arrive would not do: after an import, they are older than those that they leave out.
   */
  async #findWindowStart(count: number, signal: AbortSignal): Promise<string | undefined> {
    const before = this.#request.before ?? this.#options.getHubTime();
    const bound = await this.#findFirst({ from: { last: count + 1 }, before }, signal);
    return bound === undefined || bound.time < (this.#options.period?.since ?? "")
      ? undefined
      : addNanosecond(bound.time);
  }

  async #findFirst(range: Pick<StoredRequest, "from" | "before">, signal: AbortSignal): Promise<PageEvent | undefined> {
    let first: PageEvent | undefined;
    await this.#options.read({ ...this.#request, ...range }, (event) => {
      first ??= event;
      return false;
    }, signal);
    return first;
  }

  /** @param since the time before which events are left out; `undefined` for none */
  async #count(since: string | undefined, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return;
    const from = since === undefined ? this.#start : { since };
    const { read, selection: { texts }, createTally, onStored, onStateChange } = this.#options;
    const pass = this.#reading = new Pass(createTally(), true);
    const reach = (time: string) => {
      this.reachedMs = parseEpochMs(time);
      if (since === undefined) pass.uncounted = [this.reachedMs, pass.startedAt];
    };
    const onProgress = (time: string) => {
      reach(time);
      onStateChange();
    };
    const isComplete = await read({ ...this.#request, texts, from, onProgress }, (event) => {
      if (signal.aborted || !this.#matches(event)) return !signal.aborted;
      reach(event.time);
      pass.addStored(event);
      if (pass.tally.count > this.tally.count) this.#shown = pass;
      onStored(event);
      return true;
    }, signal);
    if (!isComplete || signal.aborted) return;
    // The clock of the hub may be ahead, but the pass has counted every event since it began.
    pass.uncounted = since === undefined ? undefined : [-Infinity, Math.min(parseEpochMs(since) + 1, pass.startedAt)];
    this.#shown = pass;
  }
}
