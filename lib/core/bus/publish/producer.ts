/**
 * Idempotent producers. A publisher numbers its events, so that a store recognizes a retry without a key for each
 * event. The store keeps only the results that the publisher may still ask for.
 *
 * @see "Consensus: Bridging Theory and Practice", section 6.3, on the sessions of clients in Raft
 * @module
 */

/** The place of an event among those of its publisher. */
export interface ProducerSequence {
  /** A random name of the publisher, which lasts as long as its count. Servers take 1000 characters at most. */
  readonly id: string;
  /** The number of the event, from 0. A retry has the same number. */
  readonly sequence: number;
  /** The lowest number whose result the publisher still awaits. It is less than 1024 below `sequence`. */
  readonly oldest: number;
}

/** Maximum number of results that a store keeps for one producer. */
export const PRODUCER_WINDOW = 1024;

/** Number of consecutive events in a stripe of that window. */
const STRIPE_EVENTS = 64;

/**
 * Makes each stripe of a producer's window a producer of its own. A commit reads the whole record of a producer. With
 * one record, a client whose `oldest` lags would make each of its events cost five times as much.
 */
export function selectStripe({ id, sequence, oldest }: ProducerSequence): ProducerSequence {
  return { id: `${id} ${Math.floor(sequence % PRODUCER_WINDOW / STRIPE_EVENTS)}`, sequence, oldest };
}

/** Describes a valid {@linkcode ProducerSequence} in an error. */
export const PRODUCER_RULE = `"producer" takes an "id", and the whole numbers "sequence" and "oldest", ` +
  `which is 0 to ${PRODUCER_WINDOW - 1} lower`;

/** Whether a value from another process is a valid {@linkcode ProducerSequence}. */
export function isProducerSequence(value: unknown): value is ProducerSequence {
  const { id, sequence, oldest } = Object(value);
  return typeof id === "string" && id !== "" && Number.isSafeInteger(sequence) && Number.isSafeInteger(oldest) &&
    oldest >= 0 && oldest <= sequence && sequence < oldest + PRODUCER_WINDOW;
}
