/**
 * Matches topics against filters of many shapes, 30 filters at a time.
 *
 * A search in a trie of filters follows every branch that accepts a segment. With `*` and names in any combination,
 * 8,192 filters of 95 segments give 8,192 branches, and one event takes 26 to 200 ms. Here each filter is a bit. For
 * each place in a topic, each name has the bits of the filters that need it there. A search keeps the bits of the
 * filters that accept every segment so far, so a segment of a topic takes a few steps for each 30 filters.
 *
 * @module
 */

/** Number of filters in a word. V8 stores a number of up to 30 bits without an object. */
const WORD_BITS = 30;

/**
 * A set of filters, as the bits of words. Words without a bit are not stored. Most sets have only a few filters.
 */
class FilterBits {
  /** The places of the stored words, in ascending order, and the words. */
  readonly #places: number[] = [];
  readonly #words: number[] = [];

  /** Whether it has no filter. */
  get isEmpty(): boolean {
    return this.#places.length === 0;
  }

  /** Adds a filter. */
  add(filter: number): void {
    const place = Math.floor(filter / WORD_BITS);
    const at = this.#find(place);
    if (this.#places[at] !== place) {
      this.#places.splice(at, 0, place);
      this.#words.splice(at, 0, 0);
    }
    this.#words[at] |= 1 << filter % WORD_BITS;
  }

  /** Removes a filter, which it must have. */
  delete(filter: number): void {
    const at = this.#find(Math.floor(filter / WORD_BITS));
    this.#words[at] &= ~(1 << filter % WORD_BITS);
    if (this.#words[at] !== 0) return;
    this.#places.splice(at, 1);
    this.#words.splice(at, 1);
  }

  /** Adds all its filters to a list of words, which has a word for each place. */
  addTo(words: Int32Array): void {
    const [places, own] = [this.#places, this.#words];
    for (let at = 0; at < places.length; at++) words[places[at]] |= own[at];
  }

  /** Calls back with the filters that are also in a list of words, one word at a time. */
  common(words: Int32Array, found: (place: number, bits: number) => void): void {
    const [places, own] = [this.#places, this.#words];
    for (let at = 0; at < places.length; at++) {
      const bits = own[at] & words[places[at]];
      if (bits !== 0) found(places[at], bits);
    }
  }

  /** Returns the index of the first stored word whose place is not before this one. */
  #find(place: number): number {
    const places = this.#places;
    // New filters have the highest numbers, so their place is often after the last word.
    let low = (places.at(-1) ?? -1) < place ? places.length : 0;
    for (let high = places.length; low < high;) {
      const middle = (low + high) >> 1;
      if (places[middle] < place) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** A filter and its values. */
interface Held<Value> {
  readonly number: number;
  readonly values: Set<Value>;
}

/** The filters that accept a segment at one depth. */
interface Depth {
  /** Those that accept any segment. */
  readonly any: FilterBits;
  /** Those that need a name, or a `name:*`. */
  readonly named: Map<string, FilterBits>;
  /** Those that have no further segment. */
  readonly ends: FilterBits;
  /** Those whose `>` is here. */
  readonly opens: FilterBits;
}

/** Values by their filters. The caller has split the filters into segments. */
export class FilterBlocks<Value> {
  readonly #held = new Map<string, Held<Value>>();
  /** By the numbers of the filters. */
  readonly #values: (ReadonlySet<Value> | undefined)[] = [];
  /**
   * By word: the value, if all its filters have had the same one. A search then adds it without looking at each filter.
   */
  readonly #soles: ({ readonly value: Value } | "many")[] = [];
  /** The numbers of removed filters, which the next ones get. */
  readonly #free: number[] = [];
  readonly #depths: Depth[] = [];
  /** Words for a search: the filters that accept every segment so far, and those that accept the next one. */
  #alive = new Int32Array(0);
  #accepting = new Int32Array(0);

  /** Whether a filter has a value. */
  has(filter: string): boolean {
    return this.#held.has(filter);
  }

  /**
   * Adds a value to a filter.
   *
   * @param filter the filter
   * @param segments its segments
   * @returns whether the filter did not have the value
   */
  add(filter: string, segments: readonly string[], value: Value): boolean {
    let held = this.#held.get(filter);
    if (held === undefined) this.#held.set(filter, held = this.#insert(segments));
    if (held.values.has(value)) return false;
    held.values.add(value);
    const place = Math.floor(held.number / WORD_BITS);
    const sole = this.#soles[place] ??= { value };
    if (sole !== "many" && sole.value !== value) this.#soles[place] = "many";
    return true;
  }

  /**
   * Removes a value from a filter.
   *
   * @param filter the filter
   * @param segments its segments
   * @returns whether the filter had the value
   */
  delete(filter: string, segments: readonly string[], value: Value): boolean {
    const held = this.#held.get(filter);
    if (held === undefined || !held.values.delete(value)) return false;
    if (held.values.size === 0) {
      this.#held.delete(filter);
      this.#remove(segments, held.number);
    }
    return true;
  }

  /**
   * Finds the values of the filters that match a topic.
   *
   * @param segments the segments of the topic
   * @param found receives the values
   */
  match(segments: readonly string[], found: Set<Value>): void {
    if (this.#held.size === 0) return;
    const [alive, accepting] = [this.#alive, this.#accepting];
    const collect = (place: number, bits: number) => {
      const sole = this.#soles[place];
      if (sole !== "many") {
        found.add(sole.value);
        return;
      }
      for (let left = bits; left !== 0; left &= left - 1) {
        this.#values[WORD_BITS * place + 31 - Math.clz32(left & -left)]?.forEach((value) => found.add(value));
      }
    };
    alive.fill(-1);
    for (const [at, segment] of segments.entries()) {
      const depth = this.#depths[at];
      if (depth === undefined) return;
      depth.opens.common(alive, collect);
      accepting.fill(0);
      depth.any.addTo(accepting);
      for (const name of namesFor(segment)) depth.named.get(name)?.addTo(accepting);
      let left = 0;
      for (let place = 0; place < alive.length; place++) left |= alive[place] &= accepting[place];
      if (left === 0) return;
    }
    this.#depths[segments.length]?.ends.common(alive, collect);
  }

  #insert(segments: readonly string[]): Held<Value> {
    const number = this.#free.pop() ?? this.#values.length;
    const values = this.#values[number] = new Set<Value>();
    if (number >= WORD_BITS * this.#alive.length) {
      this.#alive = new Int32Array(2 * this.#alive.length + 1);
      this.#accepting = new Int32Array(this.#alive.length);
    }
    for (const bits of this.#placesOf(segments)) bits.add(number);
    return { number, values };
  }

  #remove(segments: readonly string[], number: number): void {
    for (const bits of this.#placesOf(segments)) bits.delete(number);
    for (const [at, segment] of segments.entries()) {
      if (this.#depths[at].named.get(segment)?.isEmpty) this.#depths[at].named.delete(segment);
    }
    this.#values[number] = undefined;
    this.#free.push(number);
    if (this.#held.size > 0) return;
    // The next search must not look at the words of all filters that there ever were.
    this.#values.length =
      this.#soles.length =
      this.#free.length =
      this.#depths.length =
        0;
    this.#alive = this.#accepting = new Int32Array(0);
  }

  /** Returns the bits that a filter has: one for each segment, and one for its end. */
  #placesOf(segments: readonly string[]): FilterBits[] {
    while (this.#depths.length <= segments.length) {
      this.#depths.push({ any: new FilterBits(), named: new Map(), ends: new FilterBits(), opens: new FilterBits() });
    }
    const isOpen = segments.at(-1) === ">";
    const places = (isOpen ? segments.slice(0, -1) : segments).map((segment, at) => {
      const { any, named } = this.#depths[at];
      if (segment === "*") return any;
      let bits = named.get(segment);
      if (bits === undefined) named.set(segment, bits = new FilterBits());
      return bits;
    });
    places.push(isOpen ? this.#depths[segments.length - 1].opens : this.#depths[segments.length].ends);
    return places;
  }
}

/**
 * Returns the segments of filters that accept a segment of a topic by its name. A name may contain colons, so `name:*`
 * can match at each colon with text after it.
 */
function namesFor(segment: string): string[] {
  const names = [segment];
  for (
    let colon = segment.indexOf(":");
    colon >= 0 && colon + 1 < segment.length;
    colon = segment.indexOf(":", colon + 1)
  ) {
    // The filter `name:*` needs a name before the colon. So `:*` is an ordinary segment.
    if (colon > 0) names.push(`${segment.slice(0, colon + 1)}*`);
  }
  return names;
}

/** A node in the trie of shapes. */
interface Shape {
  /** Number of filters that share it. */
  filters: number;
  /** By the kind of the next segment. */
  next?: Map<number, Shape>;
}

/** The kinds of segments. The kind of `name:*` is `ANY` plus the number of its colons. */
const BY_NAME = 0;
const ANY = 1;

/**
 * Counts the shapes of filters. Filters that differ only in names have the same shape. The number of shapes limits the
 * time to find the filters that match a topic.
 *
 * For one topic, a search in a trie of filters visits at most one node for each way to accept the topic's segments: by
 * name, by `name:*` at one of the colons, or by `*`. So it visits no more nodes than a trie of shapes has.
 */
export class FilterShapes {
  readonly #root: Shape = { filters: 0 };
  readonly #most: number;
  #size = 0;

  /** @param most maximum number of nodes in the trie of shapes */
  constructor(most: number) {
    this.#most = most;
  }

  /**
   * Counts a filter, if there is room for its shape.
   *
   * @param segments its segments, without a `>` at the end
   * @returns whether there is room
   */
  add(segments: readonly string[]): boolean {
    let known: Shape | undefined = this.#root;
    let depth = 0;
    while (depth < segments.length && (known = known.next?.get(wayBy(segments[depth]))) !== undefined) depth++;
    const news = segments.length - depth;
    if (this.#size + news > this.#most) return false;
    this.#size += news;
    let shape = this.#root;
    for (const segment of segments) {
      const way = wayBy(segment);
      shape.next ??= new Map();
      let next = shape.next.get(way);
      if (next === undefined) shape.next.set(way, next = { filters: 0 });
      next.filters++;
      shape = next;
    }
    return true;
  }

  /**
   * Removes a counted filter.
   *
   * @param segments its segments, without a `>` at the end
   */
  delete(segments: readonly string[]): void {
    let shape = this.#root;
    for (const [depth, segment] of segments.entries()) {
      const way = wayBy(segment);
      const next = shape.next?.get(way);
      if (next === undefined) throw new Error(`the filter ${segments.join(".")} cannot be removed: it was not added`);
      if (--next.filters === 0) {
        shape.next?.delete(way);
        this.#size -= segments.length - depth;
        return;
      }
      shape = next;
    }
  }
}

function wayBy(segment: string): number {
  if (segment === "*") return ANY;
  if (segment.length <= 2 || !segment.endsWith(":*")) return BY_NAME;
  let colons = 0;
  for (let at = segment.indexOf(":"); at >= 0; at = segment.indexOf(":", at + 1)) colons++;
  return ANY + colons;
}
