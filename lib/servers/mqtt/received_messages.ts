/**
 * The messages with quality of service 2 that a client has sent, and has yet to release. It may repeat them until then.
 *
 * MQTT 3 lets a client have all 65,535 identifiers in flight. So a message takes only a bit once the bus has it.
 *
 * @module
 */

/** Number of identifiers in a word. A word then stays a small integer, which takes no memory of its own. */
const WORD_BITS = 30;

const PUBLISHED = Promise.resolve();

/** The messages of one session, by packet identifier. */
export class ReceivedMessages {
  size = 0;
  /** The answers that the bus has yet to give, or that are refusals. */
  readonly publishing = new Map<number, Promise<unknown>>();
  readonly #words = new Map<number, number>();

  /** Returns the answer of the bus, if the client has sent the message before. */
  get(id: number): Promise<unknown> | undefined {
    return this.#has(id) ? this.publishing.get(id) ?? PUBLISHED : undefined;
  }

  /** @param publishing the answer of the bus; missing if the bus has the message */
  add(id: number, publishing?: Promise<unknown>): void {
    if (this.#has(id)) return;
    this.#flip(id);
    this.size++;
    if (publishing === undefined) return;
    this.publishing.set(id, publishing);
    // The publisher handles a refusal.
    publishing.then(() => this.publishing.get(id) === publishing && this.publishing.delete(id), () => {});
  }

  /** Returns whether the message was there. */
  delete(id: number): boolean {
    if (!this.#has(id)) return false;
    this.#flip(id);
    this.size--;
    this.publishing.delete(id);
    return true;
  }

  *listIds(): Generator<number> {
    for (const [index, word] of this.#words) {
      for (let bit = 0; bit < WORD_BITS; bit++) if (word >> bit & 1) yield index * WORD_BITS + bit;
    }
  }

  #has(id: number): boolean {
    return ((this.#words.get(Math.floor(id / WORD_BITS)) ?? 0) >> id % WORD_BITS & 1) === 1;
  }

  #flip(id: number): void {
    const index = Math.floor(id / WORD_BITS);
    const word = (this.#words.get(index) ?? 0) ^ 1 << id % WORD_BITS;
    if (word === 0) this.#words.delete(index);
    else this.#words.set(index, word);
  }
}
