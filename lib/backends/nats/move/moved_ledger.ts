/**
 * The keys and the producers of the bus that has moved into a stream. A publisher checks them before NATS checks its
 * own. So a repeat or a retry of an event from before the move is not stored again.
 *
 * They cannot be message ids of the moved events. A message has only one, and the server would still remember those of
 * an interrupted move.
 *
 * @module
 */
import type { Published, RawPublishOptions } from "../../../core/bus/bus.ts";
import { checkRetryAge, isScheduled } from "../../../core/bus/publish/options.ts";
import { shortenId } from "../../../core/bus/publish/recurrence.ts";
import { ignoreIf } from "../../../platform/runtime/errors.ts";
import { isForbidden } from "../error_reason.ts";
import type { Stream } from "../stream/stream.ts";
import { type ArchivedLedger, MoveArchive } from "./archive.ts";
import type { MoveEnd } from "./mark.ts";

/** The old ledger of one bus. */
export class MovedLedger {
  readonly #end: MoveEnd;
  readonly #completeSince: number;
  readonly #keys: Map<string, { readonly first: Published; readonly until: number }>;
  readonly #receipts: Map<string, Published>;

  private constructor(end: MoveEnd, { keys, receipts, completeSince }: ArchivedLedger) {
    this.#end = end;
    this.#completeSince = completeSince;
    this.#keys = new Map(keys.map(([topic, name, first, until]) => [`${topic} ${name}`, { first, until }]));
    this.#receipts = new Map(receipts.map(([producer, sequence, result]) => [`${sequence} ${producer}`, result]));
  }

  /**
   * Reads the ledger of a bus that has moved lately; `undefined` for any other.
   *
   * @throws {BusError} If the server does not answer.
   */
  static async open(stream: Stream): Promise<MovedLedger | undefined> {
    const end = stream.moveMark?.end;
    if (end === undefined || Date.now() >= end.ledgerUntil) return undefined;
    const read = () => new MoveArchive(stream).read("ledger").catch(ignoreIf(isForbidden));
    const ledger = await stream.requestOnce("read the moved keys", read);
    return new MovedLedger(end, ledger ?? { keys: [], receipts: [], completeSince: end.finishedAt });
  }

  /**
   * Publishes an event, unless the old bus has had it.
   *
   * @throws {BusError} If the event is a retry whose first attempt the old bus may have stored and forgotten.
   */
  publish(
    topic: string,
    options: RawPublishOptions,
    publishNew: (options: RawPublishOptions) => Promise<Published>,
  ): Promise<Published> {
    const { key, producer } = options;
    const { finishedAt, ledgerUntil } = this.#end;
    if (Date.now() >= ledgerUntil) {
      this.#keys.clear();
      this.#receipts.clear();
      return publishNew(options);
    }
    const receipt = producer && this.#receipts.get(`${producer.sequence} ${shortenId(producer.id)}`);
    if (receipt !== undefined) return Promise.resolve(receipt);
    const known = key === undefined || isScheduled(options) ? undefined : this.#keys.get(`${topic} ${shortenId(key)}`);
    if (known !== undefined && Date.now() <= known.until) return Promise.resolve({ ...known.first, duplicate: true });
    if (producer?.firstSentAt === undefined || producer.firstSentAt > finishedAt) return publishNew(options);
    if (producer.firstSentAt <= this.#completeSince) checkRetryAge(topic, producer, 0);
    // The old bus has not stored the event. So the duplicate window of the stream need only reach back to the move.
    return publishNew({ ...options, producer: { ...producer, firstSentAt: finishedAt } });
  }
}
