/**
 * Chooses the tail for each subscription to a stream. While a selection runs, all new subscriptions share its tail, and
 * add their filters to it. So a hub has one consumer, and its replays have the same positions as its live events.
 *
 * @module
 */
import type { Selection } from "../../../core/bus/bus.ts";
import type { LogQuery } from "../../../core/bus/subscription/log.ts";
import { Tails } from "../../../core/bus/subscription/tail.ts";
import type { Offset } from "../event_id.ts";
import { StreamInterest } from "./interest.ts";
import { SharedReads } from "./shared_reads.ts";
import type { Stream } from "./stream.ts";
import { followStream } from "./tail.ts";

/** Where one subscription reads its events. */
export interface StreamSource {
  /** The source of live events. */
  readonly tails: Tails<Offset>;
  /** Returns the subjects of the stored events to read. */
  listSubjects(): readonly string[];
  /** The reads to share with other subscriptions; `undefined` for a selection, whose filters change. */
  readonly sharedReads?: SharedReads;
}

/** The source of a selection, with its changing filters. */
export type SelectionSource = StreamSource & Pick<Selection, "add" | "delete">;

/** The sources of the subscriptions to one stream. */
export class StreamSources {
  readonly #stream: Stream;
  readonly #interest: StreamInterest;
  readonly #sharedReads: SharedReads;
  readonly #fixedFilterTails: Tails<Offset>;
  readonly #selectionTails: Tails<Offset>;

  constructor(stream: Stream) {
    this.#stream = stream;
    this.#interest = new StreamInterest(stream);
    this.#sharedReads = new SharedReads(stream);
    this.#fixedFilterTails = new Tails((...args) => followStream(stream, ...args), { filtersAtServer: true });
    this.#selectionTails = new Tails((listener, signal) => followStream(stream, listener, signal, this.#interest));
  }

  /** Returns the source of a subscription; a promise if the tail has yet to read its events. */
  open({ filters, from, isLive, signal }: LogQuery): StreamSource | Promise<StreamSource> {
    const stored = { listSubjects: () => this.#stream.toFilterSubjects(filters), sharedReads: this.#sharedReads };
    if (!isLive || !this.#interest.isFollowed) return { tails: this.#fixedFilterTails, ...stored };
    const { tails, add } = this.select(signal);
    const adding = filters.flatMap((filter) => add(filter) ?? []);
    const source = { tails, ...stored };
    if (from === "now") return adding.length === 0 ? source : Promise.all(adding).then(() => source);
    // After an outage, the tail may repeat stored events that this subscription would have read by then.
    return Promise.all(adding).then(() => this.#interest.recovery?.promise).then(() => source);
  }

  /** Returns the source of a selection. Its filters are deleted when the signal is aborted. */
  select(signal: AbortSignal): SelectionSource {
    const interest = this.#interest;
    const referenceCounts = new Map<string, number>();
    signal.addEventListener("abort", () => {
      for (const filter of referenceCounts.keys()) interest.delete(filter);
      referenceCounts.clear();
    });
    return {
      tails: this.#selectionTails,
      listSubjects: () => interest.listSubjects(),
      add(filter) {
        if (signal.aborted) return undefined;
        const count = referenceCounts.get(filter) ?? 0;
        referenceCounts.set(filter, count + 1);
        if (count === 0) interest.add(filter);
        return interest.waitUntilActive(filter);
      },
      delete(filter) {
        const count = referenceCounts.get(filter) ?? 0;
        if (count > 1) referenceCounts.set(filter, count - 1);
        else if (referenceCounts.delete(filter)) interest.delete(filter);
      },
    };
  }
}
