/**
 * The events that a client has received while it has replays without a `ref`. Such a client cannot distinguish a
 * replayed event from a live one. So the hub sends an event that matches both only once.
 *
 * @module
 */
import { Queue } from "../../../platform/async/queue.ts";

/** Maximum number of ids from each source. A client can read for hours, and a million ids would take 100 MB. */
const MAX_IDS = 10_000;

/** The ids of the last events that one client has received. */
export class SentEvents {
  /** Number of events that have been added. */
  count = 0;
  /** Number of replays that need the ids. */
  replayCount = 0;
  readonly #indexById = new Map<string, number>();
  /** The ids in their order. Each source has a limit of its own, so that a long replay displaces no live event. */
  readonly #ids = { live: new Queue<string>(), replay: new Queue<string>() };

  /**
   * Records that an event is sent to the client.
   *
   * @param source whether the event is live or replayed
   * @param firstIndex {@linkcode count} when the replay of the event began. The client has asked for earlier ones again
   * @returns whether the client has yet to receive it
   */
  add(id: string, source: "live" | "replay", firstIndex = 0): boolean {
    if ((this.#indexById.get(id) ?? -1) >= firstIndex) return false;
    this.#indexById.set(id, this.count++);
    const ids = this.#ids[source];
    ids.push(id);
    if (ids.size > MAX_IDS) this.#indexById.delete(ids.shift() ?? "");
    return true;
  }
}
