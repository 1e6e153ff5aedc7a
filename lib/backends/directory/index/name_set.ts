/**
 * A set of names that takes little memory, so that a listing can be compared with a million indexed events.
 *
 * A JavaScript `Set` of a million names takes well over 100 MB. Here a name is 96 bits of a hash. The chance that any
 * two of a million names have the same hash is less than one in 10^16. A publisher cannot search for such names in
 * advance, since the hash has a random seed in each set.
 *
 * @module
 */

/** 32-bit words in an entry. A first word of 0 marks an empty slot. */
const WORDS_PER_ENTRY = 3;

/** Minimum number of slots. It must be a power of two. */
const MIN_SLOTS = 64;

/** A set of names of events: a hash table with linear probing over one typed array. */
export class NameSet {
  #entries: Uint32Array;
  /** Whether the name in each slot has been marked. */
  #marks: Uint8Array | undefined;
  #size = 0;
  #markedCount = 0;
  readonly #seeds = crypto.getRandomValues(new Uint32Array(WORDS_PER_ENTRY));
  readonly #hash = new Uint32Array(WORDS_PER_ENTRY);

  /** @param expectedSize number of names, if known. Growing the table later leaves the smaller ones as garbage */
  constructor(expectedSize = 0) {
    let slots = MIN_SLOTS;
    while (exceedsLoadFactor(expectedSize, slots)) slots *= 2;
    this.#entries = new Uint32Array(WORDS_PER_ENTRY * slots);
  }

  /** Number of names that have not been marked. */
  get unmarkedCount(): number {
    return this.#size - this.#markedCount;
  }

  /** Adds a name, and returns whether it is new. Add none after the first call of {@linkcode mark}. */
  add(name: string): boolean {
    this.#hashName(name);
    const slot = this.#findSlot();
    if (this.#entries[slot] !== 0) return false;
    this.#entries.set(this.#hash, slot);
    if (exceedsLoadFactor(++this.#size, this.#entries.length / WORDS_PER_ENTRY)) this.#grow();
    return true;
  }

  /** Marks a name, if the set has it. Returns its previous state. */
  mark(name: string): "missing" | "unmarked" | "marked" {
    this.#hashName(name);
    const slot = this.#findSlot();
    if (this.#entries[slot] === 0) return "missing";
    this.#marks ??= new Uint8Array(this.#entries.length / WORDS_PER_ENTRY);
    if (this.#marks[slot / WORDS_PER_ENTRY] === 1) return "marked";
    this.#marks[slot / WORDS_PER_ENTRY] = 1;
    this.#markedCount++;
    return "unmarked";
  }

  #hashName(name: string): void {
    let [a, b, c] = this.#seeds;
    for (let i = 0; i < name.length; i++) {
      const code = name.charCodeAt(i);
      a = Math.imul(a ^ code, 0x01000193);
      a ^= a >>> 15;
      b = Math.imul(b ^ code, 0x85ebca6b);
      b ^= b >>> 13;
      c = Math.imul(c ^ code, 0xc2b2ae35);
      c ^= c >>> 16;
    }
    this.#hash[0] = a === 0 ? 1 : a;
    this.#hash[1] = b;
    this.#hash[2] = c;
  }

  /** Returns the offset of the current hash's entry, or of the empty slot where it belongs. */
  #findSlot(): number {
    const [a, b, c] = this.#hash;
    const entries = this.#entries;
    const slots = entries.length / WORDS_PER_ENTRY;
    // The number of slots is a power of two, so the mask wraps around the end of the table.
    for (let slot = (a ^ b ^ c) & (slots - 1);; slot = (slot + 1) & (slots - 1)) {
      const at = slot * WORDS_PER_ENTRY;
      if (entries[at] === 0 || (entries[at] === a && entries[at + 1] === b && entries[at + 2] === c)) return at;
    }
  }

  #grow(): void {
    const old = this.#entries;
    this.#entries = new Uint32Array(old.length * 2);
    for (let at = 0; at < old.length; at += WORDS_PER_ENTRY) {
      if (old[at] === 0) continue;
      this.#hash.set(old.subarray(at, at + WORDS_PER_ENTRY));
      this.#entries.set(this.#hash, this.#findSlot());
    }
  }
}

function exceedsLoadFactor(nameCount: number, slots: number): boolean {
  return nameCount * 3 > slots * 2;
}
