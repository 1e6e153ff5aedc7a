/**
 * The bus that a move reads: a directory or a SQLite bus that no other process has open.
 *
 * @module
 */
import { UnreadableEventError } from "../../../core/event/errors.ts";
import type { RawEvent } from "../../../core/event/event.ts";
import { yieldToEventLoop } from "../../../platform/async/event_loop.ts";
import type { Sqlite } from "../../../platform/sqlite/sqlite.ts";
import type { EventTable, Row } from "../event_table.ts";
import type { SavedProducer } from "../producers.ts";
import { readPage } from "../table_pages.ts";

/** The limits of a page. One event may exceed its bytes. */
const PAGE = { rows: 4096, bytes: 4 * 1024 * 1024 } as const;

/** The open files of a bus. */
export interface SourceStore extends AsyncDisposable {
  /** The events, and the tombstones. */
  readonly table: EventTable;
  /** The work groups and the ledger. In a SQLite bus, it is the connection of {@linkcode table}. */
  readonly sql: Sqlite;
  /**
   * Returns the event of a row; `undefined` if it is gone.
   *
   * @throws {UnreadableEventError} If the event cannot be read.
   */
  load(row: Row): RawEvent | undefined;
  /** Lists the producers, the one that has been idle longest first. */
  listProducers(): SavedProducer[];
  /** Lists the paths of the files that lie among the events, but are not events. */
  listForeignFiles?(): Iterable<string>;
}

/** A row of the log. It has no event if that was removed, or cannot be read. */
export interface SourceRow {
  readonly row: Row;
  readonly event: RawEvent | undefined;
}

/** Receives the reports of one pass over a bus. */
export interface SourceListener {
  /** Receives a thing that does not reach the new bus, with the reason. It may throw, which ends the move. */
  onLoss(description: string): void;
  onProgress(done: number, total: number): void;
}

/** One pass over a bus. */
export class MoveSource {
  readonly store: SourceStore;
  /** Number of the events that the last complete {@linkcode readPages} has returned. */
  loadedEvents = 0;
  readonly #listener: SourceListener;

  constructor(store: SourceStore, listener: SourceListener) {
    this.store = store;
    this.#listener = listener;
  }

  /**
   * Reports a thing that the new bus cannot hold. If this returns, the move goes on without it.
   *
   * @param description such as `the event ID: it has 2,000,000 bytes, and NATS takes 1,048,576`
   */
  reportLoss(description: string): void {
    this.#listener.onLoss(description);
  }

  /** Reads all rows in order of arrival, also tombstones and expired events. It reports each missing event. */
  async *readPages(): AsyncGenerator<SourceRow[]> {
    const { table } = this.store;
    for (const path of this.store.listForeignFiles?.() ?? []) this.reportLoss(`the file ${path}: it is not an event`);
    const query = { filters: [">"], upTo: table.head().seq, removedAfter: 0, limit: PAGE.rows, withContent: true };
    const total = table.readTotals().events;
    let [done, loaded] = [0, 0];
    for (let rows: Row[] = []; (rows = readPage(table, "afterSeq", rows.at(-1)?.seq ?? 0, query)).length > 0;) {
      for (const page of divideByBytes(rows)) {
        const entries = page.map((row) => ({ row, event: row.removed > 0 ? undefined : this.#load(row) }));
        yield entries;
        loaded += entries.filter(({ event }) => event !== undefined).length;
        done += page.filter(({ removed }) => removed === 0).length;
        this.#listener.onProgress(done, total);
        await yieldToEventLoop();
      }
    }
    if (done < total) {
      this.reportLoss(`${total - done} of ${total} events: the bus counts them, but has lost their rows`);
    }
    this.loadedEvents = loaded;
  }

  #load(row: Row): RawEvent | undefined {
    try {
      return this.store.load(row);
    } catch (error) {
      if (!(error instanceof UnreadableEventError)) throw error;
      this.reportLoss(`an event: ${error.message}`);
    }
  }
}

/** Divides rows into pages whose payloads fit in memory. */
function* divideByBytes(rows: readonly Row[]): Generator<Row[]> {
  for (let start = 0, end = 0; start < rows.length; start = end) {
    for (let bytes = 0; end < rows.length && bytes < PAGE.bytes; end++) bytes += rows[end].size;
    yield rows.slice(start, end);
  }
}
