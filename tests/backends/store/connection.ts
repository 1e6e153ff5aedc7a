/** A log without a bus around it, so that a test decides at which point of a read or a transaction it changes. */
import { DatabaseTable } from "../../../lib/backends/sqlite/schema.ts";
import { formatCopyId } from "../../../lib/backends/store/database_id.ts";
import { LOG_SCHEMA, MAX_SEQ, type Row } from "../../../lib/backends/store/event_table.ts";
import { readPage } from "../../../lib/backends/store/table_pages.ts";
import { Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";

/** Returns the time that is some nanoseconds after the start of the tests' dates. */
export function toTime(date: number): string {
  return `2020-01-01T00:00:00.${String(date).padStart(9, "0")}Z`;
}

/** Names an event by its topic and its number, as in `a1`. A tombstone is in brackets, and `*` is all topics. */
export function nameEvent(id: string, topic: string | undefined, isRemoved: boolean): string {
  const name = `${topic ?? "*"}${parseInt(id.split("-")[1], 36)}`;
  return isRemoved ? `(${name})` : name;
}

/** Returns the names of rows, with spaces between them. */
export function nameRows(rows: readonly Row[]): string {
  return rows.map(({ id, topic, removed }) => nameEvent(id, topic, removed > 0)).join(" ");
}

/** One process's connection to a log. */
export class Connection extends DatabaseTable implements Disposable {
  /** The date after which events are in the future. */
  now = 999_999_999;

  constructor(path = ":memory:") {
    super(new Sqlite(path));
    this.database.exec("PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF");
    if (this.database.readSchema() !== "") return;
    for (const statement of [...LOG_SCHEMA, "CREATE INDEX by_key ON log (key)"]) this.database.exec(statement);
  }

  override findFutureKey(): string {
    return this.ids.toKeyPrefix(toTime(this.now));
  }

  /**
   * Adds retained events, in a transaction that the caller has begun.
   *
   * @param events topics. The date of an event is its number, or follows its topic, as in `a@3`
   */
  add(events: readonly string[]): void {
    this.allocateSeqs((last) => {
      this.insert(events.map((event) => {
        const seq = ++last;
        const [topic, date = seq] = event.split("@");
        const key = formatCopyId(toTime(Number(date)), seq);
        return { seq, key, topic, bytes: 0, size: 1, isRetained: true, priority: 0 };
      }));
      return last;
    });
  }

  append(...events: readonly string[]): void {
    this.database.transaction(() => this.add(events));
  }

  /** Removes the events with some numbers. The removal takes the next number. */
  remove(...seqs: readonly number[]): void {
    this.removeRows(this.rereadRows(seqs.map((seq) => ({ seq, topicId: 0 })), 0));
  }

  removeRows(rows: readonly Row[]): void {
    this.database.transaction(() => this.allocateSeqs((last) => (this.markRemoved(rows, last + 1), last + 1)));
  }

  /** Records the removal of an event that never had a row. */
  removeUnseen(topic: string, key: string): void {
    this.database.transaction(() => this.allocateSeqs((last) => (this.addTombstone(last + 1, key, topic), last + 1)));
  }

  /** Returns the events and the tombstones that match, by arrival. */
  read(filter = ">", removedAfter = 0): Row[] {
    return readPage(this, "afterSeq", 0, { filters: [filter], upTo: MAX_SEQ, removedAfter, limit: MAX_SEQ });
  }

  [Symbol.dispose](): void {
    this.database.close();
  }
}
