/**
 * The progress of producers, by which a store recognizes a retry. It has the result of each event that a producer may
 * still await. The highest number would not do, since an earlier event may have failed.
 *
 * @module
 */
import type { ProducerSequence, Published } from "../../core/bus/bus.ts";
import { PRODUCER_MEMORY_MS } from "../../core/bus/publish/options.ts";
import { createPublicError } from "../../platform/errors/bus_error.ts";
import type { Sqlite } from "../../platform/sqlite/sqlite.ts";
import { MAX_SKEW_MS } from "../../platform/time/clock.ts";

/** The table, whose rows are in the order in which they were `saved`. That is in milliseconds since 1970. */
export const PRODUCER_SCHEMA =
  "CREATE TABLE producers (id TEXT NOT NULL UNIQUE, saved INTEGER NOT NULL, progress TEXT NOT NULL) STRICT";

/** Number of producers beyond which a store forgets those that have been idle longest. */
export const MAX_PRODUCERS = 100_000;

/** Number of saved rows between two counts of the table. A count of a full table takes a millisecond. */
const COUNT_INTERVAL_ROWS = 256;

/** The result of an event. The id alone stands for a new event, since it contains the time. */
export type Receipt = string | Published;

/** A row of the table. */
export interface SavedProducer {
  readonly id: string;
  readonly saved: number;
  /** The oldest number that the producer awaits, and then each number with its {@linkcode Receipt}, as a JSON array. */
  readonly progress: string;
}

interface Progress {
  oldest: number;
  readonly receipts: Map<number, Receipt>;
}

/** The producers of one database. Call its methods in a transaction. */
export class Producers {
  protected readonly sql: Sqlite;
  /** The producers that have been used since the last {@linkcode save}. */
  protected readonly recent = new Map<string, Progress>();

  constructor(sql: Sqlite) {
    this.sql = sql;
  }

  /**
   * Returns the result of an event, if the store has had it before.
   *
   * @throws {BusError} If the producer no longer awaits the result. The event was then delayed on an earlier connection.
   */
  find({ id, sequence }: ProducerSequence): Receipt | undefined {
    const { oldest, receipts } = this.#load(id);
    if (sequence >= oldest) return receipts.get(sequence);
    throw createPublicError(
      "conflict",
      `cannot publish event ${sequence} of a producer: it has declared its events before ${oldest} finished; ` +
        "use a new producer id when its sequence numbers restart",
    );
  }

  /** Whether an event is a retry, and the count may have pushed out the result of its first attempt. */
  mayHaveEvicted({ firstSentAt }: ProducerSequence): boolean {
    if (firstSentAt === undefined) return false;
    const oldest = this.sql.getNumber("SELECT saved AS number FROM producers ORDER BY rowid LIMIT 1") ?? 0;
    // The client has measured the age of its retry, which has then taken some time to arrive.
    return oldest >= firstSentAt - MAX_SKEW_MS && this.#count() >= MAX_PRODUCERS;
  }

  #count(): number {
    return this.sql.getNumber("SELECT count(*) AS number FROM producers") ?? 0;
  }

  /** Records the result of an event, in memory. */
  add({ id, sequence, oldest }: ProducerSequence, receipt: Receipt): void {
    const progress = this.#load(id);
    progress.oldest = Math.max(progress.oldest, oldest);
    progress.receipts.set(sequence, receipt);
  }

  #load(id: string): Progress {
    let progress = this.recent.get(id);
    if (progress === undefined) {
      const row = this.sql.get<{ progress: string }>("SELECT progress FROM producers WHERE id = ?", id);
      const [oldest, ...receipts] = JSON.parse(row?.progress ?? "[0]");
      this.recent.set(id, progress = { oldest, receipts: new Map(receipts) });
    }
    return progress;
  }

  /** Writes the progress into the table. Each row removes up to two expired ones, so the table needs no other upkeep. */
  save(now: number): void {
    if (this.recent.size === 0) return;
    for (const [id, progress] of this.recent) {
      const row = this.sql.insert(
        "INSERT OR REPLACE INTO producers VALUES (?, ?, ?)",
        id,
        now,
        formatProgress(progress),
      );
      if (row % COUNT_INTERVAL_ROWS === 0) this.#removeOldest(Math.max(0, this.#count() - MAX_PRODUCERS), now, 0);
    }
    this.#removeOldest(2 * this.recent.size, now, PRODUCER_MEMORY_MS);
    this.recent.clear();
  }

  /** Returns the rows that the table would have after {@linkcode save}, in their order, for a move. */
  list(): SavedProducer[] {
    // A bus of format 9 or earlier may have ids with a NUL, which no producer can use any more.
    const select = "SELECT * FROM producers WHERE instr(id, char(0)) = 0 ORDER BY rowid";
    return [
      ...this.sql.all<SavedProducer>(select).filter(({ id }) => !this.recent.has(id)),
      ...this.recent.entries().map(([id, progress]) => ({ id, saved: Date.now(), progress: formatProgress(progress) })),
    ];
  }

  /** Removes some of the first rows. A time far in the future is from a wrong clock, and counts as old. */
  #removeOldest(limit: number, now: number, minAgeMs: number): void {
    const oldest = "SELECT rowid FROM producers ORDER BY rowid LIMIT ? + 0";
    this.sql.run(`DELETE FROM producers WHERE rowid IN (${oldest}) AND abs(? - saved) >= ?`, limit, now, minAgeMs);
  }
}

function formatProgress({ oldest, receipts }: Progress): string {
  return JSON.stringify([oldest, ...receipts.entries().filter(([sequence]) => sequence >= oldest)]);
}
