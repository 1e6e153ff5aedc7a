/**
 * When a follower lists its directory: one listing at a time, and so seldom that all of them take a small share of the
 * time.
 *
 * @module
 */
import type { Timer } from "../../../bus/event/time.ts";

/**
 * Time between two listings, as a multiple of the time that one takes. It is shorter while events may be missing: a
 * subscriber then spends up to half of a core to find those of other publishers. `docs/reference/files.md` states these
 * shares.
 */
const REST_FACTOR = 30;
const URGENT_REST_FACTOR = 1;

/**
 * Maximum time between two listings, in milliseconds. A process may have been stopped in the middle of a listing, which
 * then seems to have taken long.
 */
const MAX_REST_MS = 30_000;
const MAX_URGENT_REST_MS = 5000;

/** Delay of a listing after a change, in milliseconds, so that a few changes share one. */
const DELAY_MS = 10;

/** The time that a listing took. */
export interface ListingTime {
  /** Duration in milliseconds. */
  readonly took: number;
  /** When it ended, on the clock of `performance.now()`. */
  readonly ended: number;
}

/** The names that a listing shows. */
export interface ListedNames {
  /** In no order. Callers share the array, so none may change it. */
  readonly names: readonly string[];
  /** When the listing began: ISO 8601, UTC. */
  readonly began: string;
}

/** A listing that has yet to begin. */
interface NextListing {
  /** Whether a caller needs the names. */
  isCollecting: boolean;
  readonly result: Promise<ListedNames>;
}

/** Schedules the listings of one directory. */
export class ListingSchedule {
  readonly #list: (isCollecting: boolean) => Promise<ListedNames>;
  readonly #onDue: () => void;
  #current: Promise<unknown> = Promise.resolve();
  #next: NextListing | undefined;
  #timer: Timer | undefined;
  /** When the timer fires, on the clock of `performance.now()`. */
  #due = 0;
  #isStopped = false;

  /**
   * @param list lists the directory; returns its names if `isCollecting`
   * @param onDue is called when a listing that {@linkcode later} has asked for is due
   */
  constructor(list: (isCollecting: boolean) => Promise<ListedNames>, onDue: () => void) {
    this.#list = list;
    this.#onDue = onDue;
  }

  /**
   * Lists the directory after the current listing, which may have missed events that the caller knows. Callers share
   * the listing.
   */
  now(isCollecting: boolean): Promise<ListedNames> {
    if (this.#next !== undefined) {
      this.#next.isCollecting ||= isCollecting;
      return this.#next.result;
    }
    const next: NextListing = {
      isCollecting,
      result: this.#current.then(() => {
        this.#next = undefined;
        return this.#list(next.isCollecting);
      }),
    };
    this.#next = next;
    this.#current = next.result.catch(() => {});
    return next.result;
  }

  /**
   * Asks for a listing as soon as the share of the time allows.
   *
   * @param last the time of the last listing
   * @param isUrgent whether events may be missing
   */
  later({ took, ended }: ListingTime, isUrgent: boolean): void {
    if (this.#isStopped || this.#next !== undefined) return;
    const rest = isUrgent
      ? Math.min(MAX_URGENT_REST_MS, took * URGENT_REST_FACTOR)
      : Math.min(MAX_REST_MS, took * REST_FACTOR);
    const now = performance.now();
    const due = Math.max(now + DELAY_MS, ended + rest);
    if (this.#timer !== undefined && due >= this.#due) return;
    clearTimeout(this.#timer);
    this.#due = due;
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      this.#onDue();
    }, due - now);
  }

  /** Schedules no more listings. Resolves when the current one has ended. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    clearTimeout(this.#timer);
    await this.#current;
  }
}
