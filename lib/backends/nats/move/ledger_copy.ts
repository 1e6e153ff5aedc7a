/**
 * Collects the keys and the producers of the old bus for the archive. `moved_ledger.ts` applies them.
 *
 * @module
 */
import type { Published } from "../../../core/bus/bus.ts";
import { MAX_SKEW_MS } from "../../../platform/time/clock.ts";
import { DATABASE_ID_FORMAT } from "../../store/database_id.ts";
import { MOVED_KEYS } from "../../store/ledger.ts";
import type { SourceStore } from "../../store/move/source.ts";
import { MAX_PRODUCERS, type Receipt } from "../../store/producers.ts";
import type { ArchivedLedger } from "./archive.ts";

const SELECT_KEYS = `SELECT topic, name, id, expires FROM ${MOVED_KEYS} AND expires > ?`;

/** The copy of one ledger. */
export class LedgerCopy {
  readonly #keys: readonly [topic: string, name: string, id: string, until: number][];
  readonly #receipts: readonly (readonly [producer: string, sequence: number, receipt: Receipt])[];
  readonly #completeSince: number;
  /** The id in the stream for each old id that the ledger names. An event that does not move keeps its old one. */
  readonly #newIds = new Map<string, string>();

  constructor(store: SourceStore) {
    this.#keys = store.sql.allArrays(SELECT_KEYS, Date.now());
    const producers = store.listProducers();
    this.#receipts = producers.flatMap(({ id, progress }) => {
      const [, ...receipts]: [oldest: number, ...[number, Receipt][]] = JSON.parse(progress);
      return receipts.map(([sequence, receipt]) => [id, sequence, receipt] as const);
    });
    this.#completeSince = producers.length < MAX_PRODUCERS ? 0 : producers[0].saved + MAX_SKEW_MS;
    for (const [, , receipt] of [...this.#keys, ...this.#receipts]) {
      const id = typeof receipt === "string" ? receipt : receipt.id;
      this.#newIds.set(id, id);
    }
  }

  /** Records the id that an event has in the stream. */
  rename(oldId: string, id: string): void {
    if (this.#newIds.has(oldId)) this.#newIds.set(oldId, id);
  }

  /** Returns the document for the archive. */
  toDocument(): ArchivedLedger {
    return {
      keys: this.#keys.map(([topic, name, id, until]) => [topic, name, this.#toResult(id), until]),
      receipts: this.#receipts.map(([producer, sequence, receipt]) => [producer, sequence, this.#toResult(receipt)]),
      completeSince: this.#completeSince,
    };
  }

  #toResult(receipt: Receipt): Published {
    const result = typeof receipt === "string" ? { id: receipt, time: DATABASE_ID_FORMAT.parseTime(receipt) } : receipt;
    return { ...result, id: this.#newIds.get(result.id) ?? result.id };
  }
}
