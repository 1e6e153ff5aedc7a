/**
 * A map with a maximum size, for caches and other records whose oldest entries may be lost.
 *
 * @module
 */

/** Fraction of the maximum size that stays after an overflow. */
const KEPT_FRACTION = 0.9;

/** A `Map` that drops the entries that were set longest ago when it overflows. Reading does not renew an entry. */
export class BoundedMap<Key, Value> extends Map<Key, Value> {
  readonly #maxSize: number;
  readonly #onEvicted: ((key: Key) => void) | undefined;

  /** @param onEvicted called for each entry that an overflow has dropped */
  constructor(maxSize: number, onEvicted?: (key: Key) => void) {
    super();
    this.#maxSize = maxSize;
    this.#onEvicted = onEvicted;
  }

  /** Sets an entry, and makes it the newest one. */
  override set(key: Key, value: Value): this {
    this.delete(key);
    super.set(key, value);
    if (this.size <= this.#maxSize) return this;
    // Drop many at once: to find the oldest entry, each new iterator skips over all deleted ones.
    for (const oldest of this.keys()) {
      if (this.size <= Math.ceil(this.#maxSize * KEPT_FRACTION)) break;
      this.delete(oldest);
      this.#onEvicted?.(oldest);
    }
    return this;
  }
}
