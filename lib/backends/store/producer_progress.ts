/**
 * The record of one producer in a database, which writes it once for each group commit.
 *
 * It lists each stored event, since the highest number would not do: an earlier event may have failed.
 *
 * @module
 */
import type { ProducerSequence } from "../../core/bus/publish/producer.ts";
import { BusError } from "../../platform/errors/bus_error.ts";

/** The stored events whose results a producer may still await. */
export class ProducerProgress {
  #oldest: number;
  /** The ids of the events by their numbers. */
  readonly #ids: Map<number, string>;

  /** @param text a result of {@linkcode format} */
  constructor(text = "[0]") {
    const [oldest, ...ids] = JSON.parse(text);
    this.#oldest = oldest;
    this.#ids = new Map(ids);
  }

  /**
   * Returns the id of an event, if it is stored already.
   *
   * @throws {BusError} If the producer no longer awaits its result. It has then been delayed on an earlier connection.
   */
  find({ sequence }: ProducerSequence): string | undefined {
    checkAwaited(sequence, this.#oldest);
    return this.#ids.get(sequence);
  }

  /** Records the id of a new event. */
  add({ sequence, oldest }: ProducerSequence, id: string): void {
    this.#oldest = Math.max(this.#oldest, oldest);
    this.#ids.set(sequence, id);
  }

  /** Returns the record as one line of JSON. */
  format(): string {
    return JSON.stringify([this.#oldest, ...this.#ids.entries().filter(([sequence]) => sequence >= this.#oldest)]);
  }
}

/** Refuses an event as a `conflict` if it is before the oldest one that its producer awaits. */
export function checkAwaited(sequence: number, oldest: number): void {
  if (sequence >= oldest) return;
  throw new BusError(
    "conflict",
    `cannot publish event ${sequence} of a producer that has finished all before ${oldest}; ` +
      "use a new id when the count begins again",
  );
}
