/**
 * Chooses the tail for each subscription to a stream. While a selection runs, all new subscriptions share its tail, and
 * add their filters to it. So a hub has one consumer, and its replays have the same positions as its live events.
 *
 * @module
 */
import type { Selection } from "../../../bus/bus.ts";
import type { LogQuery } from "../../../bus/subscription/log.ts";
import { Tails } from "../../../bus/subscription/tail.ts";
import type { Offset } from "../event_id.ts";
import { StreamInterest } from "./interest.ts";
import type { Stream } from "./stream.ts";
import { followStream } from "./tail.ts";

/** Where one subscription reads its events. */
export interface StreamSource {
  /** The source of live events. */
  readonly tails: Tails<Offset>;
  /** Returns the subjects of the stored events to read. */
  listSubjects(): readonly string[];
}

/** The source of a selection, with its changing filters. */
export type SelectionSource = StreamSource & Pick<Selection, "add" | "delete">;

/** The sources of the subscriptions to one stream. */
export class StreamSources {
  readonly #stream: Stream;
  readonly #interest: StreamInterest;
  readonly #fixed: Tails<Offset>;
  readonly #selective: Tails<Offset>;

  constructor(stream: Stream) {
    this.#stream = stream;
    this.#interest = new StreamInterest(stream);
    this.#fixed = new Tails((...follower) => followStream(stream, ...follower), { filtersAtServer: true });
    this.#selective = new Tails((listener, signal) => followStream(stream, listener, signal, this.#interest));
  }

  /** Returns the source of a subscription; a promise if the tail has yet to read its events. */
  open({ filters, isLive, signal }: LogQuery): StreamSource | Promise<StreamSource> {
    const listSubjects = () => this.#stream.subjectsOf(filters);
    if (!isLive || !this.#interest.isFollowed) return { tails: this.#fixed, listSubjects };
    const { tails, add } = this.select(signal);
    const adding = filters.flatMap((filter) => add(filter) ?? []);
    const source = { tails, listSubjects };
    return adding.length === 0 ? source : Promise.all(adding).then(() => source);
  }

  /** Returns the source of a selection. Its filters are deleted when the signal is aborted. */
  select(signal: AbortSignal): SelectionSource {
    const interest = this.#interest;
    const counts = new Map<string, number>();
    signal.addEventListener("abort", () => {
      for (const filter of counts.keys()) interest.delete(filter);
      counts.clear();
    });
    return {
      tails: this.#selective,
      listSubjects: () => interest.listSubjects(),
      add(filter) {
        if (signal.aborted) return undefined;
        const count = counts.get(filter) ?? 0;
        counts.set(filter, count + 1);
        if (count === 0) interest.add(filter);
        return interest.waitFor(filter);
      },
      delete(filter) {
        const count = counts.get(filter) ?? 0;
        if (count > 1) counts.set(filter, count - 1);
        else if (counts.delete(filter)) interest.delete(filter);
      },
    };
  }
}
