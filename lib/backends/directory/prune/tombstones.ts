/**
 * Tombstones: the record of the events that were removed from a directory. It shows whether a subscriber that resumes
 * has missed any.
 *
 * The last fifty thousand removed events are recorded by name, or fewer if their topics are long and all differ. So a
 * subscriber that has received exactly those gets no gap error. Of earlier events, only the last two of each topic are
 * recorded. So removed events of other topics make no difference, however long ago the subscriber received its last
 * event. If there are too many topics, a single event is recorded for the earliest topics together: the last one of all
 * their events.
 *
 * @module
 */
import { formatTime, systemClock } from "../../../bus/event/time.ts";
import type { Position } from "../../../bus/position/position.ts";
import { filterInSlices, lastOf, namesAfter, withoutInSlices } from "../names/lists.ts";
import { isNameAfter, sortNames } from "../names/name.ts";
import {
  EMPTY_RECORD,
  lastIn,
  type NamePack,
  namesIn,
  parseRecord,
  thinned,
  type TombstonesRecord,
} from "./tombstones_record.ts";

/** Number of packs among the latest names. */
const LATEST_PACKS = 20;

/**
 * Maximum number of recorded events that were removed after a later event.
 */
const MAX_SUPERSEDED = 2000;

/** The tombstones of one directory. */
export class Tombstones {
  /** No tombstones. */
  static readonly NONE: Tombstones = new Tombstones(EMPTY_RECORD);

  readonly #record: TombstonesRecord;
  #sorted: readonly string[] | undefined;
  #last: string | undefined;
  /** The names in packs that a subscriber has needed: up to 5 MB. A thousand subscribers may resume at once. */
  readonly #unpacked = new Map<NamePack, readonly string[]>();

  private constructor(record: TombstonesRecord) {
    this.#record = record;
  }

  /**
   * Parses {@linkcode text}.
   *
   * @throws {TombstonesError} If the text has another format.
   */
  static parse(text: string): Tombstones {
    return new Tombstones(parseRecord(text));
  }

  /** The tombstones as text, for a file. */
  get text(): string {
    return `${JSON.stringify(this.#record)}\n`;
  }

  /** Events that were announced: they are about to be removed, or have been. */
  get announced(): readonly string[] {
    return this.#record.going;
  }

  /** The events that were removed or announced last, in no order: thousands of them, if there are so many. */
  get latest(): readonly string[] {
    const { gone, going, packs = [] } = this.#record;
    return [...packs.slice(-LATEST_PACKS).flatMap(namesIn), ...gone, ...going];
  }

  /**
   * Returns the events that have been removed or announced since earlier tombstones were written, in no order. Of those
   * that are not recorded by name any more, it returns the last of each topic, and the last late ones.
   */
  since(earlier: Tombstones): readonly string[] {
    const known = new Set(earlier.#namesWithout(this));
    return [...new Set(this.#namesWithout(earlier))].filter((name) => !known.has(name));
  }

  /** The recorded names, without the packs that other tombstones have, too. */
  #namesWithout(other: Tombstones): readonly string[] {
    const { gone, going, packs = [], topics = [], superseded = [] } = this.#record;
    const common = new Set(other.#record.packs?.map(({ names }) => names));
    const own = packs.filter(({ names }) => !common.has(names));
    const late = superseded.map(({ name }) => name);
    return [...topics.map(lastIn), ...late, ...own.flatMap(namesIn), ...gone, ...going];
  }

  /** The last event that has been removed or announced. */
  get last(): string | undefined {
    const { until, packs = [], topics = [] } = this.#record;
    return this.#last ??= lastOf([until, ...this.#names.slice(-1), ...packs.map(lastIn), ...topics.map(lastIn)]);
  }

  /**
   * Returns the last event that has been removed. Announced events are removed in order.
   *
   * @param isThere whether an event still exists
   */
  lastRemoved(isThere: (name: string) => boolean): string | undefined {
    const { going } = this.#record;
    let low = 0;
    for (let high = going.length; low < high;) {
      const middle = (low + high) >> 1;
      if (isThere(going[middle])) high = middle;
      else low = middle + 1;
    }
    return low === going.length ? this.last : this.withAnnounced(going.slice(0, low)).last;
  }

  /** Returns a copy with other announced events. */
  withAnnounced(going: readonly string[]): Tombstones {
    return new Tombstones({ ...this.#record, going, announced: formatTime(systemClock()) });
  }

  /** Returns a copy with more removed events, and no announced ones. */
  withRemoved(names: readonly string[]): Tombstones {
    const known = new Set(names);
    const { announced: at = formatTime(systemClock()), ...record } = this.#record;
    const gone = [...record.gone.filter((name) => !known.has(name)), ...names];
    const { last } = new Tombstones({ ...record, going: [] });
    const late = last === undefined
      ? []
      : names.filter((name) => !isNameAfter(name, last)).map((name) => ({ name, at }));
    const superseded = late.length === 0 ? {} : {
      superseded: [...record.superseded ?? [], ...late].slice(-MAX_SUPERSEDED),
    };
    return new Tombstones(thinned({ ...record, ...superseded, gone, going: [] }));
  }

  /**
   * Returns the removed events that a subscriber has missed, as far as they are known, in no order.
   *
   * @param position where the subscriber resumes
   * @param wants whether the subscriber wants an event
   * @param isThere whether an event exists, still or again
   */
  async missedSince(
    position: Position,
    wants: (name: string) => boolean,
    isThere: (name: string) => boolean,
  ): Promise<readonly string[]> {
    const isMissing = (name: string) => wants(name) && !isThere(name);
    return [...await this.#missedAfter(position, isMissing), ...this.#missedBefore(position, isMissing)];
  }

  /** Returns the missed events after the subscriber's position and after all removed events that it knows of. */
  async #missedAfter(
    { after, seen, gone }: Position,
    isMissing: (name: string) => boolean,
  ): Promise<readonly string[]> {
    const place = lastOf([after?.id, gone?.id]);
    const { packs = [], topics = [], thinned, until } = this.#record;
    const isPassed = (name: string | undefined) => name === undefined || lastOf([name, place]) === place;
    if (isPassed(this.last)) return [];
    const parts = [await filterInSlices(topics.map(lastIn), (name) => !isPassed(name) && isMissing(name))];
    for (const pack of packs.filter(({ last }) => !isPassed(last))) {
      parts.push(await filterInSlices(namesAfter(place, this.#namesIn(pack)), isMissing));
    }
    parts.push(await filterInSlices(namesAfter(place, this.#names), isMissing));
    const missing = parts.flat();
    const had = new Set(seen.map(({ id }) => id));
    const missed = await withoutInSlices(missing, had);
    // A subscriber that has received the last event of a topic may have missed the one before.
    const early = new Set(
      topics.filter(({ before }) => before !== undefined && !had.has(before) && !isPassed(before)).map(lastIn),
    );
    const doubtful = await filterInSlices(missing, (name) => early.has(name));
    return [
      ...missed,
      ...doubtful,
      ...isPassed(thinned) ? [] : missing,
      ...until === undefined || isPassed(until) ? [] : [until],
    ];
  }

  /** Returns the missed events that were removed after the subscriber had learned of the removal of a later one. */
  #missedBefore(
    { after, seen, gone, goneAt, settled }: Position,
    isMissing: (name: string) => boolean,
  ): readonly string[] {
    if (gone === undefined || settled === undefined) return [];
    const { superseded = [], going, announced: at = "" } = this.#record;
    const known = goneAt ?? settled.time;
    const had = new Set(seen.map(({ id }) => id));
    const missed = [...superseded, ...going.map((name) => ({ name, at }))].filter(({ name, at }) => {
      return at > known && !isNameAfter(name, gone.id) && (after === undefined || isNameAfter(name, after.id)) &&
        !had.has(name) && isMissing(name);
    });
    return missed.map(({ name }) => name);
  }

  #namesIn(pack: NamePack): readonly string[] {
    let names = this.#unpacked.get(pack);
    if (names === undefined) this.#unpacked.set(pack, names = namesIn(pack));
    return names;
  }

  /** All names that are not packed, in order. */
  get #names(): readonly string[] {
    return this.#sorted ??= sortNames([...this.#record.gone, ...this.#record.going]);
  }
}
