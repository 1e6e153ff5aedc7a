/**
 * The names of the events that a follower has reported or need not report, so that it reports none twice.
 *
 * @module
 */
import { NameSet } from "../names/set.ts";

/** Minimum time that the name of a removed event is remembered, in milliseconds: its watch event may still come. */
const REMEMBER_MS = 30_000;

/** Names of events: those in the directory, and those that were reported lately. */
export class ReportedNames {
  #present = new NameSet();
  #latest = new NameSet();
  #previous = new NameSet();
  #latestSince = performance.now();

  /** The events that the last listing showed, and those that were reported since. */
  get present(): NameSet {
    return this.#present;
  }

  /** Whether an event is in the directory, or was reported lately. */
  has(name: string): boolean {
    return this.#present.has(name) || this.#latest.has(name) || this.#previous.has(name);
  }

  /** Adds an event that is reported between two listings. */
  add(name: string): void {
    this.#present.add(name);
    this.remember(name);
  }

  /** Remembers an event for a while, also if it is removed from the directory. */
  remember(name: string): void {
    const now = performance.now();
    if (now - this.#latestSince > REMEMBER_MS) {
      this.#previous = this.#latest;
      this.#latest = new NameSet();
      this.#latestSince = now;
    }
    this.#latest.add(name);
  }

  /** Replaces the present names by those of a listing. So the set never outgrows the directory. */
  replacePresent(listed: NameSet): void {
    this.#present = listed;
  }
}
