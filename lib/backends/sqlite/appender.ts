/**
 * Adds events to a SQLite bus. An event commits together with its headers and its changes of the ledger.
 *
 * The progress of producers rides in the log, so that a commit writes no further table. The table `producers` catches up
 * now and then, and a process rebuilds the rest from the tail of the log.
 *
 * @module
 */
import type { ProducerSequence, Published } from "../../core/bus/bus.ts";
import { RawEvent } from "../../core/event/event.ts";
import { encodeTopic } from "../../core/event/topic.ts";
import type { Sqlite } from "../../platform/sqlite/sqlite.ts";
import { formatTime, systemClock } from "../../platform/time/clock.ts";
import { parseEpochNs } from "../../platform/time/parse.ts";
import {
  adoptRow,
  type Copy,
  findOriginal,
  implyOrigin,
  isCopy,
  recordOrigin,
  type StoredEvents,
} from "../store/copies.ts";
import { DATABASE_ID_FORMAT, formatCopyId, formatId, isCopyId } from "../store/database_id.ts";
import { formatMetadata, measureStoredEvent, type NewRow, readHeaderColumns } from "../store/event_table.ts";
import { Ledger, type NewEvent } from "../store/ledger.ts";
import { Producers, type Receipt, type SavedProducer } from "../store/producers.ts";
import type { DatabaseTable } from "./schema.ts";

const SELECT_BACKDATED = `SELECT key FROM log INDEXED BY backdated
  WHERE topic = (SELECT id FROM topics WHERE name = ?2) AND stamp NOT NULL AND removed = 0`;

/**
 * Finds the stored events of a topic with the key prefix of a time: one that this bus has dated, the first backdated
 * one, and those that have moved here from a directory.
 */
const FIND_AT_TIME = `SELECT key FROM log INDEXED BY by_key
  WHERE key = ?1 || 'Z' AND topic = (SELECT id FROM topics WHERE name = ?2) AND removed = 0
  UNION ALL SELECT * FROM (${SELECT_BACKDATED} AND key BETWEEN ?1 || 'Z-' AND ?1 || 'Z.' ORDER BY key LIMIT 1)
  UNION ALL ${SELECT_BACKDATED} AND key BETWEEN ?1 || 'Z/' AND ?1 || 'Z0'`;

/** Number of events after which the progress of their producers is saved. A new process reads at most so many. */
const MAX_UNSAVED_EVENTS = 4096;

/** Consecutive events of one producer, in consecutive rows. The column `producer` of the first row has it as JSON. */
type ProducerRun = [id: string, sequence: number, oldest: number, events: number];

/** The events of one transaction, which have consecutive numbers. */
export interface AppendedEvents {
  /** The number before the first event; `undefined` if the events begin an epoch. */
  readonly after: number | undefined;
  readonly events: readonly RawEvent[];
}

/** Adds the events of one connection. Call its other methods within {@linkcode appendAll}. */
export class Appender {
  readonly #sql: Sqlite;
  readonly #table: DatabaseTable;
  /** The events of the transaction, and the rows that have yet to be inserted. */
  #events: RawEvent[] = [];
  #rows: NewRow[] = [];
  /** The runs of producers among the rows that have yet to be inserted. */
  #runs: { id: string; sequence: number; oldest: number; firstSeq: number; events: number }[] = [];
  #seq = 0;
  /** The time of the next event, in nanoseconds since 1970. */
  #nextTimeNs = 0n;
  /** An upper bound of the stored keys. */
  #maxKey = "";
  /** Whether a producer has a result that is not in a row of the log: that of a schedule, or of a duplicate. */
  #hasUnloggedProgress = false;
  readonly producers: LoggedProducers;
  readonly #ledger: Ledger;
  readonly #stored: StoredEvents;

  constructor(table: DatabaseTable) {
    this.#table = table;
    this.#sql = table.database;
    this.producers = new LoggedProducers(this.#sql);
    this.#ledger = new Ledger(this.#sql, systemClock, DATABASE_ID_FORMAT.parseTime, this.producers);
    this.#stored = {
      read: (id) => DATABASE_ID_FORMAT.isId(id) ? table.load(table.find(id)) : undefined,
      readIdentity: () => table.readIdentity(),
    };
  }

  /** Stores the events that a function adds, in the caller's transaction. */
  appendAll(addEvents: () => void): AppendedEvents {
    const table = this.#table;
    const { hasEpoch } = table;
    const { upTo: after, maxKey, lastKey } = table.readEnd();
    const events = this.#events = [];
    [this.#rows, this.#seq, this.#maxKey, this.#hasUnloggedProgress] = [[], after, maxKey, false];
    this.#runs = [];
    this.#nextTimeNs = systemClock();
    // The clocks of processes differ by a millisecond. Times still rise with the sequence numbers, unless a clock was
    // wrong.
    if (lastKey && !isCopyId(lastKey) && lastKey >= DATABASE_ID_FORMAT.toKeyPrefix(formatTime(this.#nextTimeNs))) {
      if (lastKey < table.findFutureKey()) this.#nextTimeNs = parseEpochNs(DATABASE_ID_FORMAT.parseTime(lastKey)) + 1n;
    }
    table.allocateSeqs(() => {
      addEvents();
      this.#insertRows();
      // The first transaction of a connection always allocates a sequence number, to begin the epoch.
      return this.#seq > after || hasEpoch ? this.#seq : after + 1;
    });
    const isSaveDue = this.#hasUnloggedProgress || this.#seq - after > this.#seq % MAX_UNSAVED_EVENTS;
    if (isSaveDue) this.producers.saveUpTo(this.#seq);
    this.#events = [];
    return { after: hasEpoch ? after : undefined, events };
  }

  /** Adds an event or a schedule, unless the ledger has it already. */
  publish(event: NewEvent): Published {
    const { time, producer } = event;
    const seqBefore = this.#seq;
    const published = this.#ledger.publish(
      event,
      () =>
        isCopy(event)
          ? this.#appendCopy(adoptRow(event, this.#stored))
          : time
          ? this.#appendBackdated(event, time)
          : this.#append(event),
    );
    if (producer !== undefined && this.#seq > seqBefore) this.#logProgress(producer);
    else if (producer !== undefined) this.#hasUnloggedProgress = true;
    return published;
  }

  /** Adds an event with the current time. */
  #append(event: NewEvent): Published {
    for (;;) {
      const time = formatTime(this.#nextTimeNs++);
      const id = formatId(time);
      if (id <= this.#maxKey && this.#table.findSeq(id) !== undefined) continue;
      this.#addRow(event, id, time, null);
      return { id, time };
    }
  }

  /** Adds an event with its own time. */
  #appendBackdated(event: NewEvent, time: string, impliesOrigin = false): Published {
    const id = formatCopyId(time, this.#seq + 1, impliesOrigin);
    this.#addRow(event, id, time, Date.now());
    return { id, time };
  }

  /** Adds a copy, or returns the stored event with its origin. */
  #appendCopy(copy: NewEvent & Copy): Published {
    const { time } = copy.origin;
    const prefix = DATABASE_ID_FORMAT.toKeyPrefix(time);
    if (this.#rows.some(({ key }) => key.startsWith(prefix))) this.#insertRows();
    const keys = this.#sql.allArrays<[string]>(FIND_AT_TIME, prefix, encodeTopic(copy.topic)).flat();
    const original = findOriginal(copy, keys.map(DATABASE_ID_FORMAT.toId), this.#stored, this.#sql);
    if (original !== undefined) return original;
    const implied = keys.length === 0 ? implyOrigin(copy) : undefined;
    const published = this.#appendBackdated({ ...copy, ...implied }, time, implied !== undefined);
    if (keys.length > 0) recordOrigin(this.#sql, copy, published.id);
    return published;
  }

  /** Records that the last row is an event of a producer. */
  #logProgress(producer: ProducerSequence): void {
    const run = this.#runs.at(-1);
    const isNext = run?.id === producer.id && run.sequence + run.events === producer.sequence &&
      run.firstSeq + run.events === this.#seq;
    if (isNext) {
      run.events++;
      run.oldest = Math.max(run.oldest, producer.oldest);
    } else this.#runs.push({ ...producer, firstSeq: this.#seq, events: 1 });
  }

  #insertRows(): void {
    const rows = this.#rows.splice(0);
    for (const { id, sequence, oldest, events, firstSeq } of this.#runs.splice(0)) {
      rows[firstSeq - rows[0].seq].producer = JSON.stringify([id, sequence, oldest, events] satisfies ProducerRun);
    }
    this.#table.insert(rows);
  }

  #addRow(event: NewEvent, key: string, time: string, arrivedAt: number | null): void {
    const { topic, payload, headers, via } = event;
    const [seq, bytes, metadata] = [++this.#seq, payload.length, formatMetadata(event)];
    const { isRetained, priority, expires } = readHeaderColumns(DATABASE_ID_FORMAT, key, headers);
    const size = measureStoredEvent(event, metadata);
    this.#rows.push({ seq, key, topic, bytes, size, isRetained, priority, expires, arrivedAt, metadata, payload });
    this.#events.push(new RawEvent({ id: key, time, topic, payload, headers, via }));
  }
}

/** The producers of a SQLite bus: those in their table, and those in the tail of the log. */
class LoggedProducers extends Producers {
  /** The state of the database when this object last read the log, and the last number there. */
  #lastRead = { version: -1, rollbacks: 0, saves: 0, seq: 0 };

  override find(producer: ProducerSequence): Receipt | undefined {
    this.#catchUp();
    return super.find(producer);
  }

  override list(): SavedProducer[] {
    this.#catchUp();
    return super.list();
  }

  /** Writes the progress up to the end of the log into the table. Call it before events are removed, too. */
  saveUpTo(end: number): void {
    this.#catchUp();
    this.save(Date.now());
    const saves = this.#lastRead.saves + 1;
    this.sql.run("INSERT OR REPLACE INTO saved_producers VALUES (1, ?, ?)", saves, end);
    this.#lastRead = { ...this.#lastRead, saves, seq: end };
  }

  /**
   * Reads the progress that other processes have added to the log, and forgets the progress that a rollback has undone.
   */
  #catchUp(): void {
    const { sql } = this;
    const version = sql.readVersion();
    if (version === this.#lastRead.version) return;
    const { saves = 0, seq: saved = 0 } = sql.get<{ saves: number; seq: number }>("SELECT * FROM saved_producers") ??
      {};
    const isValid = saves === this.#lastRead.saves && sql.rollbacks === this.#lastRead.rollbacks;
    if (!isValid) this.recent.clear();
    let seq = isValid ? this.#lastRead.seq : saved;
    const runs = sql.allArrays<[seq: number, run: string, ids: string]>(
      `SELECT seq, producer, (SELECT group_concat(key, ' ' ORDER BY seq) FROM log
         WHERE seq >= own.seq AND seq < own.seq + (own.producer ->> 3))
       FROM log AS own WHERE seq > ? AND producer NOT NULL`,
      seq,
    );
    for (const [first, run, ids] of runs) {
      const [id, sequence, oldest]: ProducerRun = JSON.parse(run);
      for (const [at, eventId] of ids.split(" ").entries()) this.add({ id, sequence: sequence + at, oldest }, eventId);
      seq = first;
    }
    this.#lastRead = { version, rollbacks: sql.rollbacks, saves, seq };
  }
}
