/**
 * A short digest of a large set of event ids: their number in each span of time, and sums of their hashes. Two digests
 * of the same set are equal, in any order of the ids. Where two digests differ, the span shows where to look.
 *
 * A cursor stores a digest of the events that have been handled. So it notices an event that was copied into a
 * directory with an old name, without remembering a million names.
 *
 * The hash begins with a random seed, which is part of the digest. So a publisher cannot choose ids that cancel each
 * other out.
 *
 * @module
 */
import type { EventKey } from "../event/event.ts";

/** Maximum number of spans. If there are more, longer spans replace them. */
const MAX_SPANS = 512;

/** Lengths of the part of a time that names a span: an hour, a day, a month, a year, or all time. */
const SPAN_LENGTHS = [13, 10, 7, 4, 0];

/** The ids of one span: their number, and two sums of 32-bit hashes, modulo 2^32. */
interface Span {
  count: number;
  sum: number;
  otherSum: number;
}

/** A digest of a set of event ids. */
export class IdDigest {
  readonly #seed: number;
  #spanLength: number;
  readonly #spans = new Map<string, Span>();

  private constructor(seed: number, spanLength: number) {
    this.#seed = seed;
    this.#spanLength = spanLength;
  }

  /** Returns a digest of no ids, with a new seed. */
  static empty(): IdDigest {
    return new IdDigest(crypto.getRandomValues(new Uint32Array(1))[0], SPAN_LENGTHS[0]);
  }

  /**
   * Parses the result of {@linkcode toString}.
   *
   * @throws {Error} If the text has another format.
   */
  static parse(text: string): IdDigest {
    const [seed, spanLength, ...spans] = text.split(" ");
    const digest = new IdDigest(parseInt(seed, 16), Number(spanLength));
    if (Number.isNaN(digest.#seed) || !SPAN_LENGTHS.includes(digest.#spanLength)) throw new Error("it is not a digest");
    for (const span of spans) {
      const match = /^([\dT-]*)=(\d+),([0-9a-f]{8})([0-9a-f]{8})$/.exec(span);
      if (match === null) throw new Error("it is not a digest");
      const [, key, count, sum, otherSum] = match;
      digest.#spans.set(key, { count: Number(count), sum: parseInt(sum, 16), otherSum: parseInt(otherSum, 16) });
    }
    return digest;
  }

  /** Returns an empty digest that can be compared with this one. */
  emptyCopy(): IdDigest {
    return new IdDigest(this.#seed, this.#spanLength);
  }

  /** Adds an id that is not in the set. */
  add({ id, time }: EventKey): void {
    const key = this.#keyOf(time);
    let span = this.#spans.get(key);
    if (span === undefined) this.#spans.set(key, span = { count: 0, sum: 0, otherSum: 0 });
    addTo(span, 1, ...hashesOf(id, this.#seed));
    if (this.#spans.size > MAX_SPANS) this.#lengthenSpans();
  }

  /**
   * Compares two digests.
   *
   * @param other a digest from {@linkcode emptyCopy}
   * @returns a function that returns whether the two sets differ in the span that a time belongs to
   */
  differsAt(other: IdDigest): (time: string) => boolean {
    // The digest with more spans may have lengthened them.
    while (this.#spanLength > other.#spanLength) this.#lengthenSpans();
    while (other.#spanLength > this.#spanLength) other.#lengthenSpans();
    return (time) => {
      const key = this.#keyOf(time);
      const [mine, others] = [this.#spans.get(key), other.#spans.get(key)];
      if (mine === undefined || others === undefined) return mine !== others;
      return mine.count !== others.count || mine.sum !== others.sum || mine.otherSum !== others.otherSum;
    };
  }

  /** Returns the digest as text: the seed, the length of a span's name, and the spans, separated by spaces. */
  toString(): string {
    const spans = Array.from(this.#spans, ([key, { count, sum, otherSum }]) => {
      return ` ${key}=${count},${hex(sum)}${hex(otherSum)}`;
    });
    return `${hex(this.#seed)} ${this.#spanLength}${spans.join("")}`;
  }

  #keyOf(time: string): string {
    return time.slice(0, this.#spanLength);
  }

  #lengthenSpans(): void {
    const at = SPAN_LENGTHS.indexOf(this.#spanLength);
    if (at === SPAN_LENGTHS.length - 1) return;
    this.#spanLength = SPAN_LENGTHS[at + 1];
    const spans = Array.from(this.#spans);
    this.#spans.clear();
    for (const [key, { count, sum, otherSum }] of spans) {
      const longer = this.#keyOf(key);
      const span = this.#spans.get(longer) ?? { count: 0, sum: 0, otherSum: 0 };
      addTo(span, count, sum, otherSum);
      this.#spans.set(longer, span);
    }
  }
}

function addTo(span: Span, count: number, sum: number, otherSum: number): void {
  span.count += count;
  span.sum = (span.sum + sum) >>> 0;
  span.otherSum = (span.otherSum + otherSum) >>> 0;
}

/**
 * Returns two 32-bit hashes of a text. Multiplications spread each character, and `mixed` makes each bit depend on all
 * others, as in MurmurHash3.
 *
 * @param id the text
 * @param seed 32 bits
 */
export function hashesOf(id: string, seed: number): [number, number] {
  let a = seed ^ 0x9e3779b9;
  let b = seed ^ 0x243f6a88;
  for (let i = 0; i < id.length; i++) {
    const code = id.charCodeAt(i);
    a = Math.imul(a ^ code, 0x85ebca6b);
    a ^= a >>> 15;
    b = Math.imul(b ^ code, 0xc2b2ae35);
    b ^= b >>> 13;
  }
  return [mixed(a ^ id.length), mixed(b ^ a)];
}

function mixed(hash: number): number {
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

function hex(number: number): string {
  return number.toString(16).padStart(8, "0");
}
