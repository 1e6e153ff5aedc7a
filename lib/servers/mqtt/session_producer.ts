/**
 * Numbers the messages with quality of service 2 of a stored session, so that the bus has each once, whenever the server
 * is killed. The session is saved with a message's number before the bus gets the message. If the client then repeats
 * it, it has the same number, and the bus recognizes the retry of a producer.
 *
 * @module
 */
import type { ProducerSequence } from "../../core/bus/bus.ts";
import { PRODUCER_WINDOW } from "../../core/bus/publish/options.ts";

/** The saved form of a {@linkcode SessionProducer}. */
export type ProducerState = [id: string, next: number, unsettled: [packetId: number, sequence: number][]];

/** The producer of one session. */
export class SessionProducer {
  readonly #id: string;
  #next: number;
  /** The numbers of the messages that the bus may or may not have, by packet identifier, the lowest first. */
  readonly #unsettled: Map<number, number>;

  constructor([id, next, unsettled]: ProducerState = [crypto.randomUUID(), 0, []]) {
    this.#id = id;
    this.#next = next;
    this.#unsettled = new Map(unsettled);
  }

  /** Returns the number of a message. Save the session before the bus gets it. */
  numberMessage(packetId: number): ProducerSequence {
    // The client has given up a message that a whole window of others has overtaken.
    for (const [id, sequence] of this.#unsettled) {
      if (sequence > this.#next - PRODUCER_WINDOW) break;
      this.#unsettled.delete(id);
    }
    const sequence = this.#unsettled.get(packetId) ?? this.#next++;
    const [oldest] = this.#unsettled.set(packetId, sequence).values();
    return { id: this.#id, sequence, oldest };
  }

  /** Whether the bus may lack a message. */
  isUnsettled(packetId: number): boolean {
    return this.#unsettled.has(packetId);
  }

  /** Records that a message is not published again. */
  settle(packetId: number): void {
    this.#unsettled.delete(packetId);
  }

  toState(): ProducerState {
    return [this.#id, this.#next, [...this.#unsettled]];
  }
}
