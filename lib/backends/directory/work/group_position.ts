/**
 * The position of a work group in a directory. The processes of a group may have different indexes, and an index can be
 * removed. So the position has a place in each index that was used lately.
 *
 * In an index that knows none of them, the group begins anew. It skips the events that it has made jobs of, since it
 * remembers these for as long as they are stored.
 *
 * @module
 */
import { timeAt } from "../../../bus/event/time.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import type { EventIndex } from "../index/event_index.ts";
import { formatPosition, isBelowFloor, locatePosition, type Offset, parsePosition } from "../index/position.ts";
import { keyBefore, keyOf } from "../name.ts";

/** Maximum number of indexes. While the shared one has stalled, each process has its own. */
const MAX_PLACES = 100;

/** A position, as one index sees it. Its text is the group's earliest date, or `-`, and the places. */
export class GroupPosition {
  /** The place in this index. */
  readonly place: Offset;
  readonly #index: EventIndex;
  readonly #since: string;
  readonly #others: readonly string[];

  /**
   * Returns the text of a new group's position.
   *
   * @param since the date before which the events do not belong to the group, as `keyBefore` returns it
   */
  static start(index: EventIndex, since: string | undefined): string {
    const head = index.head();
    return since === undefined || head.seq === 0 ? "-" : new GroupPosition(index, since).movedTo(head);
  }

  constructor(index: EventIndex, text: string) {
    const [since, ...places] = text.split(" ");
    const own = places.find((text) => {
      const place = parsePosition(text);
      // If the index has lost rows, they may be those of events before the group began.
      return locatePosition(index, place) === place;
    });
    this.#index = index;
    this.#since = since;
    this.#others = places.filter((place) => place !== own);
    this.place = own === undefined ? this.#beginning() : parsePosition(own);
  }

  #beginning(): Offset {
    const { epoch, seq: upTo } = this.#index.head();
    return {
      epoch,
      seq: 0,
      selection: { upTo, floor: this.#since === "-" ? undefined : { time: this.#since, seq: 0 } },
    };
  }

  /** Whether the group has come past an event. */
  hasPassed(name: string): boolean {
    const seq = this.#index.seqOf(name) ?? Infinity;
    return seq <= this.place.seq || this.excludes(name, seq);
  }

  /** Whether an event was there before a group that began without the stored ones. A later copy has an old date, too. */
  excludes(name: string, seq: number): boolean {
    if (!isBelowFloor(this.place.selection, seq, keyOf(name))) return false;
    const written = unlessMissing(() => Deno.lstatSync(`${this.#index.bus}/events/${name}`))?.mtime;
    return keyBefore(timeAt(written?.getTime() ?? 0)) <= this.#since;
  }

  /** Returns the text of the position with another place in this index. */
  movedTo(place: Offset): string {
    return [this.#since, formatPosition(place), ...this.#others.slice(0, MAX_PLACES - 1)].join(" ");
  }
}
