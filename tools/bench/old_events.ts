/** A directory with many old events, for measurements that must not depend on their number. */
import { formatName } from "../../lib/backends/store/event_name.ts";
import { interruptSignal, sleep } from "./interrupt.ts";
import { execute } from "./measure.ts";

/** The date of the first old event in nanoseconds since 1970: a month ago. The others follow, one millisecond apart. */
const FIRST_TIME_NS = BigInt(Date.now() - 30 * 86_400_000) * 1_000_000n;
const STEP_NS = 1_000_000n;

/** Number of files after which the process checks for signals. */
const BATCH_SIZE = 10_000;

/** A bus whose number of old events grows. */
export class OldEvents {
  /** The directory of the bus. */
  readonly path: string;
  readonly #topics: number;
  #count = 0;

  /**
   * @param path the directory of the bus, which need not exist
   * @param topics number of topics of the events
   */
  constructor(path: string, topics = 1) {
    this.path = path;
    this.#topics = topics;
    for (const part of ["tmp", "events"]) Deno.mkdirSync(`${path}/${part}`, { recursive: true });
  }

  /**
   * Adds old events without payloads.
   *
   * @param count the number of events afterwards
   */
  async growTo(count: number): Promise<void> {
    if (count <= this.#count) return;
    const emptyPayload = new Uint8Array();
    while (this.#count < count) {
      interruptSignal.throwIfAborted();
      const end = Math.min(count, this.#count + BATCH_SIZE);
      for (; this.#count < end; this.#count++) {
        const name = formatName(FIRST_TIME_NS + BigInt(this.#count) * STEP_NS, `old.${this.#count % this.#topics}`);
        Deno.writeFileSync(`${this.path}/events/${name}`, emptyPayload);
      }
      await sleep(0);
    }
    // Otherwise, the disk would still write these when the measurement begins.
    await execute(["sync", "-f", this.path]);
  }
}
