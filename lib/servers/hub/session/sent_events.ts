/**
 * The events that a client has received while it has replays without a `ref`. Such a client cannot distinguish a
 * replayed event from a live one. So the hub sends an event that matches both only once.
 *
 * @module
 */
import { Queue } from "../../../platform/async/queue.ts";
import { getCeiling } from "../../../platform/runtime/memory_ceilings.ts";

/** Maximum number of ids from each source. A client can read for hours, and a million ids would take 100 MB. */
const MAX_IDS = 10_000;

/** Number of ids from each source that a client may remember even if all clients have reached their ceiling. */
const MIN_IDS = 100;

/** The ids of the last events that one client has received. */
export class SentEvents {
  /** Number of events that have been added. */
  count = 0;
  /** Number of replays that need the ids. */
  replayCount = 0;
  readonly #indexById = new Map<string, number>();
  /** The ids in their order. Each source has a limit of its own, so that a long replay displaces no live event. */
  readonly #ids = { live: new Queue<string>(), replay: new Queue<string>() };
  readonly #total: { count: number };

  /** @param total the number of ids of all clients */
  constructor(total: { count: number }) {
    this.#total = total;
  }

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
    const maxIds = this.#total.count < getCeiling("sentIds") ? MAX_IDS : MIN_IDS;
    if (ids.size > maxIds) this.#indexById.delete(ids.shift() ?? "");
    else this.#total.count++;
    return true;
  }

  /** Stops counting the ids against the ceiling, once no replay needs them. */
  release(): void {
    this.#total.count -= this.#ids.live.size + this.#ids.replay.size;
  }
}
