/**
 * Reads a SQLite bus for its subscriptions and its catalog. Each page is one short query. So a stalled subscriber holds
 * no transaction, and does not keep a checkpoint from emptying the log.
 *
 * @module
 */
import type { CatalogEntry } from "../../core/bus/catalog.ts";
import type { LogQuery } from "../../core/bus/subscription/log.ts";
import { type TailListener, Tails } from "../../core/bus/subscription/tail.ts";
import { describeUnreadableEvent, UnreadableEventError } from "../../core/event/errors.ts";
import type { EventHead, RawEvent } from "../../core/event/event.ts";
import { hasPassed, isExpired } from "../../core/event/headers.ts";
import { encodeTopic } from "../../core/event/topic.ts";
import { yieldToEventLoop } from "../../platform/async/event_loop.ts";
import { startPoll, Wakeup } from "../../platform/async/timers.ts";
import type { BusError } from "../../platform/errors/bus_error.ts";
import { isLocked, retryWhileLocked } from "../../platform/sqlite/sqlite.ts";
import { realTime } from "../../platform/time/clock.ts";
import { TableCatalog } from "../store/catalog.ts";
import { DATABASE_ID_FORMAT, isFileName } from "../store/database_id.ts";
import type { EventTable, Row, TableHead } from "../store/event_table.ts";
import { type LoadEvent, type Offset, readNewRows, SharedEventCache, type TableReader } from "../store/log.ts";
import type { AppendedEvents } from "./appender.ts";
import type { DatabaseConnection } from "./connection.ts";
import { describeError, toBusError } from "./files.ts";
import type { DatabaseTable } from "./schema.ts";

/** Time between two polls in milliseconds. They find the commit of a killed publisher, and replace a missing watch. */
const POLL_INTERVAL_MS = 500;

/** Reads through one connection. */
export class DatabaseReader implements TableReader {
  readonly name: string;
  readonly tableName = "the database";
  readonly ids = DATABASE_ID_FORMAT;
  readonly tails: Tails<Offset> = new Tails((listener, signal) => this.#follow(listener, signal));
  head: TableHead = { epoch: "0", seq: 0 };
  readonly #connection: DatabaseConnection;
  readonly #largeEvents = new SharedEventCache((row) => this.#connection.table.load(row) ?? "gone");
  #tail: { readonly listener: TailListener<Offset>; readonly wakeup: Wakeup } | undefined;

  constructor(name: string, connection: DatabaseConnection) {
    this.name = name;
    this.#connection = connection;
    connection.onCommit = (appended) => this.#handleCommit(appended);
  }

  /** Hands the events of a commit of this connection to the tail, which then need not read them back. */
  #handleCommit(added: AppendedEvents | undefined): void {
    const { epoch, seq } = this.head;
    if (this.#tail === undefined || added?.after !== seq) return this.#tail?.wakeup.notify();
    const entries = added.events.map((content, at) => ({ offset: { epoch, seq: seq + at + 1 }, content }));
    this.head = { epoch, seq: seq + entries.length };
    this.#tail.listener.append({ entries, reached: this.head });
  }

  readonly load: LoadEvent = (row) => {
    try {
      return row.payload ? this.#connection.table.load(row) ?? "gone" : this.#largeEvents.load(row);
    } catch (cause) {
      if (isLocked(cause)) return "later";
      this.#connection.stopWritesIfCorrupt(cause);
      const event = { id: row.id, time: DATABASE_ID_FORMAT.parseTime(row.id), topic: row.topic ?? "" };
      const message = describeUnreadableEvent(this.name, row.id, describeError(cause));
      throw new UnreadableEventError(message, { cause, event });
    }
  };

  update(query: Pick<LogQuery, "signal">): Promise<void> {
    return this.read(query, async (table) => {
      const end = table.head();
      while (this.head.seq < end.seq) {
        const page = this.#tail && readNewRows(table, this.head);
        this.head = page?.reached ?? end;
        if (page !== undefined) this.#tail?.listener.append(page);
        if (this.head.seq < end.seq) await yieldToEventLoop();
      }
    });
  }

  async read<Result>(
    { signal }: Pick<LogQuery, "signal">,
    read: (table: EventTable) => Result | Promise<Result>,
  ): Promise<Result> {
    try {
      return await retryWhileLocked(() => read(this.#connection.table), { signal });
    } catch (error) {
      this.#connection.stopWritesIfCorrupt(error);
      throw toBusError(`read the events in ${this.name}`, error);
    }
  }

  async #follow(listener: TailListener<Offset>, signal: AbortSignal): Promise<void> {
    const wakeup = new Wakeup();
    this.#tail = { listener, wakeup };
    signal.addEventListener("abort", () => {
      this.#tail = undefined;
      wakeup.notify();
    });
    listener.start(this.head);
    const stopPoll = startPoll(() => wakeup.notify(), POLL_INTERVAL_MS);
    // Without a watch, the polls remain.
    this.#connection.commitSignal.watch(() => wakeup.notify(), signal).catch(() => {});
    try {
      for (let checkedAt = 0; !signal.aborted; await wakeup.wait()) {
        await this.update({ signal });
        // Each poll checks the files, also one that comes a little early. Most commits do not.
        if (realTime.now() - checkedAt < POLL_INTERVAL_MS / 2) continue;
        await this.read({ signal }, () => this.#connection.checkFiles());
        checkedAt = realTime.now();
      }
    } finally {
      stopPoll();
    }
  }
}

/** The events of a SQLite bus by day and by name. A name is `TIME_TOPIC_ID`, or that of a file which has moved here. */
export class DatabaseCatalog extends TableCatalog {
  readonly #name: string;
  readonly #connect: () => Promise<DatabaseConnection>;

  constructor(name: string, connect: () => Promise<DatabaseConnection>) {
    super();
    this.#name = name;
    this.#connect = connect;
  }

  /** Runs a query, and retries while the database is locked. */
  async queryTable<Result>(query: (table: DatabaseTable) => Result): Promise<Result> {
    try {
      const { table } = await this.#connect();
      return await retryWhileLocked(() => query(table));
    } catch (error) {
      throw this.wrapError(error);
    }
  }

  async find(name: string): Promise<CatalogEntry | undefined> {
    const row = await this.queryTable((table) => table.find(name) ?? table.find(name.slice(name.lastIndexOf("_") + 1)));
    const entry = row && this.toEntry(row);
    return entry?.name === name && !hasPassed(row?.expires) ? entry : undefined;
  }

  async read({ id }: EventHead): Promise<RawEvent | undefined> {
    const event = await this.queryTable((table) => table.load(table.find(id)));
    return event && isExpired(event) ? undefined : event;
  }

  protected open(): Promise<EventTable> {
    return this.queryTable((table) => table);
  }

  protected toEntry({ id, topic = "", bytes }: Row): CatalogEntry {
    const time = DATABASE_ID_FORMAT.parseTime(id);
    return { id, time, topic, bytes, name: isFileName(id) ? id : `${time}_${encodeTopic(topic)}_${id}` };
  }

  protected wrapError(error: unknown): BusError {
    return toBusError(`read the events in ${this.#name}`, error);
  }
}
