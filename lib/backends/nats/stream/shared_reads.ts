/**
 * Lets subscriptions that catch up at the same time share their requests, as the clients of a restarted hub do. A
 * consumer costs far more than the few events that each of them has missed.
 *
 * A shared read is a shortcut for the plain case. After a gap or a failure, each subscription reads by itself.
 *
 * @module
 */
import type { LogQuery } from "../../../core/bus/subscription/log.ts";
import { GapError } from "../../../core/event/errors.ts";
import { runForAll } from "../../../platform/async/fair_share.ts";
import { SingleFlight } from "../../../platform/async/single_flight.ts";
import { sleep } from "../../../platform/async/timers.ts";
import type { EventIdParts } from "../event_id.ts";
import { type Batch, BATCH_MEMORY_BYTES, MAX_BATCH_BYTES, MAX_BATCH_SIZE, StreamReplay } from "./replay.ts";
import type { Stream, StreamState } from "./stream.ts";

/** Number of concurrent reads of a stream from which further subscriptions share theirs. */
const BUSY_READ_COUNT = 4;
/** Time for which a shared read waits for further subscriptions, in milliseconds. */
const GATHER_MS = 20;
/** Maximum number of filters of a shared read. A server needs 8 ms for 100 subjects, and 387 ms for 1,000. */
const MAX_FILTERS = 128;
/** Maximum number of sequences that a subscription is behind. A longer search would delay the others. */
const MAX_DISTANCE = 50_000;

/** The next events of one subscription. */
export interface SharedBatch extends Pick<Batch, "arrivals" | "last" | "purges"> {
  /** Whether a request has failed. The server may have restarted, and lost events that were already read. */
  readonly wasInterrupted: boolean;
}

/** The range of sequences that one subscription wants. */
interface Member {
  readonly query: LogQuery;
  readonly after: number;
  readonly until: number;
  /** The fraction of a full batch for which the subscription has reserved memory. */
  readonly fraction: number;
}

/** The shared reads of one stream. */
export class SharedReads {
  readonly #stream: Stream;
  readonly #stateRequests = new SingleFlight();
  #nextRead: SharedRead | undefined;

  constructor(stream: Stream) {
    this.#stream = stream;
  }

  /** Like {@linkcode Stream.fetchState}. The callers that come during one request share the next. */
  async fetchState(delivered?: EventIdParts): Promise<StreamState> {
    const stream = this.#stream;
    const state = await this.#stateRequests.runShared("", () => stream.fetchState());
    return state.last < (delivered?.sequence ?? 0) ? await stream.fetchState(delivered) : state;
  }

  /**
   * Reads the first events of a subscription in a range of sequences.
   *
   * @returns `undefined` if the subscription has to read them by itself
   */
  async read(query: LogQuery, after: number, until: number): Promise<SharedBatch | undefined> {
    const { filters, reservePage, signal } = query;
    const isBusy = this.#nextRead?.isOpen || this.#stream.consumerSlots.readCount >= BUSY_READ_COUNT;
    if (!isBusy || until - after > MAX_DISTANCE || filters.length > MAX_FILTERS / 2) return undefined;
    signal.throwIfAborted();
    if (!this.#nextRead?.hasRoomFor(filters)) this.#nextRead = new SharedRead(this.#stream);
    const read = this.#nextRead;
    const member = { query, after, until, fraction: reservePage(BATCH_MEMORY_BYTES) };
    const batch = await read.join(member);
    if (this.#nextRead === read) this.#nextRead = undefined;
    return batch && selectShare(batch, member);
  }
}

type ReadResult = Batch & SharedBatch;

/** One batch for the filters of several subscriptions. */
class SharedRead {
  /** Whether the read has yet to begin. */
  isOpen = true;
  readonly #members = new Set<Member>();
  #filterCount = 0;
  readonly #stop = new AbortController();
  readonly #result: Promise<ReadResult | undefined>;

  constructor(stream: Stream) {
    this.#result = runForAll(() => this.#run(stream));
  }

  hasRoomFor(filters: readonly string[]): boolean {
    return this.isOpen && this.#filterCount + filters.length <= MAX_FILTERS;
  }

  /** Adds a subscription, and waits for the batch. The last subscription that ends cancels the read. */
  async join(member: Member): Promise<ReadResult | undefined> {
    const { filters, signal } = member.query;
    const leave = () => {
      this.#members.delete(member);
      if (this.#members.size === 0) this.#stop.abort();
    };
    this.#members.add(member);
    this.#filterCount += filters.length;
    signal.addEventListener("abort", leave);
    return await this.#result.finally(() => signal.removeEventListener("abort", leave));
  }

  async #run(stream: Stream): Promise<ReadResult | undefined> {
    const { signal } = this.#stop;
    await sleep(GATHER_MS, signal);
    this.isOpen = false;
    const members = [...this.#members];
    if (members.length < 2) return undefined;
    const subjects = stream.toFilterSubjects(members.flatMap(({ query }) => query.filters), MAX_FILTERS);
    const after = Math.min(...members.map(({ after }) => after));
    const until = Math.max(...members.map(({ until }) => until));
    const reservePage = () => Math.min(1, members.reduce((sum, { fraction }) => sum + fraction, 0));
    try {
      using replay = new StreamReplay(stream, subjects, { after }, { signal, reservePage, startsFull: true });
      const batch = await replay.read(until);
      if (batch.arrivals.some((arrival) => arrival instanceof GapError)) return undefined;
      return { ...batch, last: batch.isLast ? until : batch.last, wasInterrupted: replay.wasInterrupted };
    } catch {
      // The failure may concern only one subscription's subjects. That one meets it again, and reports it.
      return undefined;
    }
  }
}

/** Returns the events of a member that fit into its memory; `undefined` if the batch does not advance it. */
function selectShare(batch: ReadResult, { query, after, until, fraction }: Member): SharedBatch | undefined {
  const arrivals = [];
  let last = Math.min(batch.last, until);
  let freeBytes = fraction * MAX_BATCH_BYTES;
  for (const { sequence, event } of batch.messages) {
    if (sequence <= after || sequence > until || !query.matches(event.topic)) continue;
    freeBytes -= event.payload.length;
    if (freeBytes < 0 || arrivals.length >= fraction * MAX_BATCH_SIZE) {
      last = sequence - 1;
      break;
    }
    arrivals.push(event);
  }
  return last > after ? { arrivals, last, purges: batch.purges, wasInterrupted: batch.wasInterrupted } : undefined;
}
