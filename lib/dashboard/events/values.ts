/**
 * The numbers of a topic over time, reduced to the minimum and the maximum of each pixel, so that no spike is lost.
 *
 * @module
 */

/** Maximum number of buckets between the first and the last value. There are at least half as many, one per pixel. */
const MAX_BUCKETS = 4096;

/** A payload at a time in milliseconds. A payload that is not a number has the value `null`. */
export interface Point {
  readonly timeMs: number;
  readonly value: number | null;
}

/** The extremes of a period. They are numbers, unless the period has none. */
interface Bucket {
  min: Point;
  max: Point;
}

/** Payloads in any order. Its memory does not grow with their number. */
export class ValueSeries {
  /** Number of the payloads that are numbers, and of the others. */
  numberCount = 0;
  otherCount = 0;
  min = Infinity;
  max = -Infinity;
  /** The time of the first payload, in milliseconds. */
  firstMs = Infinity;
  last: Point | undefined;
  #buckets = new Map<number, Bucket>();
  #widthMs = 1;

  add(point: Point): void {
    const { timeMs, value } = point;
    if (value === null) this.otherCount++;
    else this.numberCount++;
    this.min = Math.min(this.min, value ?? Infinity);
    this.max = Math.max(this.max, value ?? -Infinity);
    this.firstMs = Math.min(this.firstMs, timeMs);
    if (this.last === undefined || timeMs >= this.last.timeMs) this.last = point;
    while (this.last.timeMs - this.firstMs > MAX_BUCKETS * this.#widthMs) this.#widenBuckets();
    this.#addPoint(point);
  }

  /** Returns a series with the same values, to which others can be added. */
  copy(): ValueSeries {
    const copy = Object.assign(new ValueSeries(), this);
    copy.#widthMs = this.#widthMs;
    for (const point of this.listPoints()) copy.#addPoint(point);
    return copy;
  }

  /** Returns the extremes of each bucket, in the order of their times. */
  listPoints(): Point[] {
    const points = [...this.#buckets.values()].flatMap(({ min, max }) => min === max ? [min] : [min, max]);
    return points.sort((a, b) => a.timeMs - b.timeMs);
  }

  #widenBuckets(): void {
    const points = this.listPoints();
    this.#widthMs *= 2;
    this.#buckets = new Map();
    for (const point of points) this.#addPoint(point);
  }

  #addPoint(point: Point): void {
    const index = Math.floor(point.timeMs / this.#widthMs);
    const bucket = this.#buckets.get(index);
    if (bucket === undefined) return void this.#buckets.set(index, { min: point, max: point });
    if (point.value === null) return;
    if (point.value < (bucket.min.value ?? Infinity)) bucket.min = point;
    if (point.value > (bucket.max.value ?? -Infinity)) bucket.max = point;
  }
}
