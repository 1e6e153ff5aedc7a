/**
 * Where the filters of a client are on the bus, so that they can resume.
 *
 * The live filters share one position. Each replay has its own until the hub makes its filters live. So a client has
 * one position most of the time, and a second one if it adds a filter while others resume.
 *
 * @module
 */
import type { Position } from "../../bus/position/position.ts";
import type { Received } from "./received.ts";

/** Number of events that a client recognises at least, if they come again. At most, there are twice as many. */
const REMEMBERED = 5000;

/** Filters whose events come in one order. */
export interface Track {
  /** The filters. */
  readonly filters: Set<string>;
  /** The position after their last event; `undefined` if the hub has reported none. */
  position: Position | undefined;
}

/** The positions of one client. */
export class ClientPositions {
  #live: Track = { filters: new Set(), position: undefined };
  /** The replays on this connection, by the `ref` of their requests. */
  readonly #replays = new Map<unknown, Track>();
  /** The tracks of earlier connections that have yet to resume. */
  #interrupted: Track[] = [];
  /** The last events, and those before them. */
  #recent = new Set<string>();
  #older = new Set<string>();

  /** The next filters to resume; `undefined` if there are none. */
  get interrupted(): Readonly<Track> | undefined {
    return this.#interrupted[0];
  }

  /**
   * Records a request for a replay.
   *
   * @param ref of the request
   * @param filters of the request
   * @param position after which they resume, if they do
   */
  replay(ref: string, filters: readonly string[], position: Position | undefined): void {
    const track = { filters: new Set(filters), position };
    this.#replays.set(ref, track);
    this.#resumed(track.filters);
  }

  /** Records that the hub has refused a request. If its filters were to resume, they keep their position. */
  refused(ref: string): void {
    const track = this.#replays.get(ref);
    this.#replays.delete(ref);
    if (track?.position !== undefined) this.#interrupted.unshift(track);
  }

  /**
   * Records a position that the hub has sent.
   *
   * @param ref that of the replay; `undefined` for the live filters
   * @param position if it is `undefined`, the last one still holds
   */
  move(ref: unknown, position: Position | undefined): void {
    const track = ref === undefined ? this.#live : this.#replays.get(ref);
    if (track !== undefined && position !== undefined) track.position = position;
  }

  /** Records that filters are live, and the position of all live filters. */
  live(filters: Iterable<string>, position: Position | undefined): void {
    for (const filter of filters) this.#live.filters.add(filter);
    this.#live.position = position;
    this.#resumed(this.#live.filters);
  }

  /** Records that the filters of a replay are live. */
  wentLive(ref: unknown, position: Position | undefined): void {
    const filters = this.#replays.get(ref)?.filters ?? [];
    this.#replays.delete(ref);
    this.live(filters, position);
  }

  #resumed(filters: ReadonlySet<string>): void {
    for (const track of this.#interrupted) keepIn(track, (filter) => !filters.has(filter));
    this.#tidy();
  }

  /** Forgets the positions of the filters that fail a test. */
  keep(isKept: (filter: string) => boolean): void {
    for (const track of [this.#live, ...this.#replays.values(), ...this.#interrupted]) keepIn(track, isKept);
    this.#tidy();
  }

  /** Records that the connection has closed. A replay without a position has not begun, and has nothing to resume. */
  disconnected(): void {
    const replays = [...this.#replays.values()].filter(({ position }) => position !== undefined);
    this.#interrupted.push(...replays, this.#live);
    this.#replays.clear();
    this.#live = { filters: new Set(), position: undefined };
    this.#tidy();
  }

  #tidy(): void {
    this.#interrupted = this.#interrupted.filter(({ filters }) => filters.size > 0);
    for (const [ref, { filters }] of this.#replays) if (filters.size === 0) this.#replays.delete(ref);
    if (!this.#isAllLive) return;
    this.#recent.clear();
    this.#older.clear();
  }

  get #isAllLive(): boolean {
    return this.#replays.size === 0 && this.#interrupted.length === 0;
  }

  /** Whether the client has yet to receive an event. One that matches two tracks comes for each when they resume. */
  isNew({ at, time, position }: Received): boolean {
    if (this.#isAllLive || position === undefined) return true;
    // A stream that is created anew counts its ids from the start.
    const key = `${at} ${time}`;
    if (this.#recent.has(key) || this.#older.has(key)) return false;
    if (this.#recent.size === REMEMBERED) [this.#older, this.#recent] = [this.#recent, new Set()];
    this.#recent.add(key);
    return true;
  }
}

function keepIn({ filters }: Track, isKept: (filter: string) => boolean): void {
  for (const filter of filters) if (!isKept(filter)) filters.delete(filter);
}
