/**
 * The progress of producers, by which a store recognizes a retry. It lists each stored event whose result a producer may
 * still await. The highest number would not do, since an earlier event may have failed.
 *
 * In a database, the progress rides in the log, so that a commit writes no further table. The table `producers` catches
 * up now and then, and a process rebuilds the rest from the tail of the log.
 *
 * @module
 */
import type { ProducerSequence } from "../../core/bus/bus.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import type { Sqlite } from "../../platform/sqlite/sqlite.ts";

/** The tables. `producers` covers the log up to `saved_producers.seq`, and `saved` is in milliseconds since 1970. */
export const PRODUCER_SCHEMA: readonly string[] = [
  "CREATE TABLE producers (id TEXT NOT NULL UNIQUE, saved INTEGER NOT NULL, progress TEXT NOT NULL) STRICT",
  "CREATE INDEX producers_by_age ON producers (saved)",
  "CREATE TABLE saved_producers (id INTEGER PRIMARY KEY, seq INTEGER NOT NULL) STRICT",
];

/** Consecutive events of one producer, in consecutive rows. The column `producer` of the first row has it as JSON. */
export type ProducerRun = [id: string, sequence: number, oldest: number, events: number];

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

/** The producers of a database. Call its methods in a transaction, and {@linkcode catchUp} first. */
export class LoggedProducers {
  readonly #sql: Sqlite;
  /** The producers that have events after the saved ones. */
  readonly #recent = new Map<string, ProducerProgress>();
  /** The state of the database when it last read the log, and the last number there. */
  #lastRead = { version: -1, rollbacks: 0, saved: 0, seq: 0 };

  constructor(sql: Sqlite) {
    this.#sql = sql;
  }

  /** Learns what other processes have added to the log, and forgets what a rollback has undone. */
  catchUp(): void {
    const sql = this.#sql;
    const version = sql.readVersion();
    if (version === this.#lastRead.version) return;
    const saved = sql.getNumber("SELECT seq AS number FROM saved_producers") ?? 0;
    const isValid = saved === this.#lastRead.saved && sql.rollbacks === this.#lastRead.rollbacks;
    if (!isValid) this.#recent.clear();
    let seq = isValid ? this.#lastRead.seq : saved;
    const runs = sql.allArrays<[seq: number, run: string, ids: string]>(
      `SELECT seq, producer, (SELECT group_concat(key, ' ' ORDER BY seq) FROM log
         WHERE seq >= own.seq AND seq < own.seq + (own.producer ->> 3))
       FROM log AS own WHERE seq > ? AND producer NOT NULL`,
      seq,
    );
    for (const [first, run, ids] of runs) {
      const [id, sequence, oldest]: ProducerRun = JSON.parse(run);
      const progress = this.get(id);
      for (const [at, eventId] of ids.split(" ").entries()) {
        progress.add({ id, sequence: sequence + at, oldest }, eventId);
      }
      seq = first;
    }
    this.#lastRead = { version, rollbacks: sql.rollbacks, saved, seq };
  }

  /** Returns the progress of a producer. The caller must write each event that it adds into the log, too. */
  get(id: string): ProducerProgress {
    let progress = this.#recent.get(id);
    if (progress === undefined) {
      const row = this.#sql.get<{ progress: string }>("SELECT progress FROM producers WHERE id = ?", id);
      this.#recent.set(id, progress = new ProducerProgress(row?.progress));
    }
    return progress;
  }

  /** Writes the progress up to the end of the log into the table. Returns the number of producers. */
  save(end: number): number {
    const { size } = this.#recent;
    for (const [id, progress] of this.#recent) {
      this.#sql.run("INSERT OR REPLACE INTO producers VALUES (?, ?, ?)", id, Date.now(), progress.format());
    }
    this.#sql.run("INSERT OR REPLACE INTO saved_producers VALUES (1, ?)", end);
    this.#recent.clear();
    this.#lastRead = { ...this.#lastRead, saved: end, seq: end };
    return size;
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
