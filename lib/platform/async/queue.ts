/**
 * A first-in, first-out queue. `Array.prototype.shift` moves all remaining items, which takes too long in a long queue.
 *
 * @module
 */

/** A first-in, first-out queue. `push` and `shift` take amortized constant time. */
export class Queue<Item> {
  #items: (Item | undefined)[] = [];
  #head = 0;

  /** Number of items. */
  get size(): number {
    return this.#items.length - this.#head;
  }

  /** The newest item, if there is one. */
  get last(): Item | undefined {
    return this.size > 0 ? this.#items.at(-1) : undefined;
  }

  /** The oldest item, if there is one. */
  get first(): Item | undefined {
    return this.#items[this.#head];
  }

  /** Adds an item at the end. */
  push(item: Item): void {
    this.#items.push(item);
  }

  /** Removes and returns the oldest item, if there is one. */
  shift(): Item | undefined {
    if (this.size === 0) return undefined;
    const item = this.#items[this.#head];
    this.#items[this.#head++] = undefined;
    // Moving the rest only when half of the array is empty costs each item one move, on average.
    if (this.#head * 2 >= this.#items.length) {
      this.#items = this.#items.slice(this.#head);
      this.#head = 0;
    }
    return item;
  }

  /** Iterates over the items, beginning with the oldest one. */
  *[Symbol.iterator](): Generator<Item> {
    // Only the items before the head are `undefined`.
    for (let index = this.#head; index < this.#items.length; index++) yield this.#items[index] as Item;
  }

  /** Removes all items. */
  clear(): void {
    this.#items = [];
    this.#head = 0;
  }
}
