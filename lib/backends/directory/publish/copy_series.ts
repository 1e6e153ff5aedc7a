/**
 * Remembers the stored events that a copy was compared with. Thousands of copies can have one time and topic, and so
 * take consecutive nanoseconds. Otherwise each of them would read the files of all others.
 *
 * @module
 */
import { hashBytes } from "../../../platform/encoding/hash.ts";

/** Number of remembered events at which all are forgotten. They take about 20 MB. */
const MAX_EVENTS = 100_000;

/** The events of a topic at consecutive nanoseconds. */
interface Series {
  /** The nanosecond after the last one. */
  endNs: bigint;
  readonly namesByHash: Map<string, string>;
}

/** The series that one publisher has read, each by its first time and its topic. */
export class CopySeries {
  readonly #series = new Map<string, Series>();
  #events = 0;

  has(startNs: bigint, topic: string): boolean {
    return this.#series.size > 0 && this.#series.has(`${startNs} ${topic}`);
  }

  /** Returns the end of a series, and the name of its event that may have a payload. */
  find(startNs: bigint, topic: string, payload: Uint8Array): { endNs?: bigint; name?: string } {
    const series = this.#series.get(`${startNs} ${topic}`);
    return { endNs: series?.endNs, name: series?.namesByHash.get(hashBytes(payload)) };
  }

  /** Adds the events of one nanosecond, if that is the next one of their series. */
  extend(startNs: bigint, topic: string, timeNs: bigint, payloadsByName: ReadonlyMap<string, Uint8Array>): void {
    if (this.#events >= MAX_EVENTS) {
      this.#series.clear();
      this.#events = 0;
    }
    const series = this.#series.get(`${startNs} ${topic}`) ?? { endNs: startNs, namesByHash: new Map() };
    if (timeNs !== series.endNs || payloadsByName.size === 0) return;
    for (const [name, payload] of payloadsByName) series.namesByHash.set(hashBytes(payload), name);
    series.endNs++;
    this.#events += payloadsByName.size;
    this.#series.set(`${startNs} ${topic}`, series);
  }

  /** Forgets a series whose first event has been removed. */
  delete(startNs: bigint, topic: string): void {
    this.#series.delete(`${startNs} ${topic}`);
  }
}
