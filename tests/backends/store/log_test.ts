/** The entries that a log returns when its table changes between two steps of a read. A page has two rows. */
import assert from "node:assert/strict";
import { DATABASE_ID_FORMAT } from "../../../lib/backends/store/database_id.ts";
import { FILE_NAME_ID_FORMAT } from "../../../lib/backends/store/event_name.ts";
import { type EventTable, ROWS_PER_PAGE, type TableHead } from "../../../lib/backends/store/event_table.ts";
import {
  formatPosition,
  type Offset,
  parsePosition,
  readNewRows,
  SharedEventCache,
  TableLog,
  type TableReader,
} from "../../../lib/backends/store/log.ts";
import type { StartPosition } from "../../../lib/core/bus/position/position.ts";
import type { Log, Page } from "../../../lib/core/bus/subscription/log.ts";
import { Tails } from "../../../lib/core/bus/subscription/tail.ts";
import { GapError } from "../../../lib/core/event/errors.ts";
import { RawEvent } from "../../../lib/core/event/event.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { skipTime, steppedClock } from "../../support/turns.ts";
import { Connection, nameEvent, toTime } from "./connection.ts";

/** A subscription to all topics. */
interface Read {
  readonly from: StartPosition;
  readonly isResumable?: boolean;
  readonly isLive?: boolean;
  readonly includeExpired?: boolean;
  /** The date before which the subscription ends. */
  readonly before?: number;
  /** The number of the first event since the call of `subscribe`. */
  readonly firstLive?: number;
  /** A change after the subscription has noted the end of the table, and before it finds its start. */
  readonly beforeStart?: () => void;
  /** Changes just before a page is read, by the number of the page, from 1. */
  readonly beforePage?: Readonly<Record<number, () => void>>;
}

/** Reads a table that a test may replace. */
class Reader implements TableReader, Disposable {
  readonly name = "bus";
  readonly tableName = "its table";
  readonly ids = DATABASE_ID_FORMAT;
  readonly tails = new Tails<Offset>(() => Promise.resolve());
  table = new Connection();
  head: TableHead = this.table.head();
  confirmRows: TableReader["confirmRows"];
  /** The position after each entry of the last read. */
  positions: (string | undefined)[] = [];
  #replacement: Connection | undefined;

  constructor(...events: readonly string[]) {
    this.table.append(...events);
  }

  /** Replaces the table before the next query. */
  replaceTable(table: Connection): void {
    this.#replacement = table;
  }

  update(): Promise<void> {
    this.head = this.table.head();
    return Promise.resolve();
  }

  async read<Result>(_: unknown, read: (table: EventTable) => Result | Promise<Result>): Promise<Result> {
    if (this.#replacement !== undefined) {
      this.table[Symbol.dispose]();
      [this.table, this.#replacement] = [this.#replacement, undefined];
      await this.update();
    }
    return await read(this.table);
  }

  /** Returns the names of the entries of a subscription, and `LOST` for a position that the table has lost. */
  async subscribe(read: Read): Promise<string> {
    const names: string[] = [];
    this.positions = [];
    const log = this.openLog(read);
    const addPages = async (pages: Iterable<Page<Offset | undefined>> | AsyncIterable<Page<Offset | undefined>>) => {
      for await (const { entries } of pages) {
        for (const { content, offset } of entries) {
          assert(content !== undefined && !(content instanceof RawEvent) && names.length < 20, names.join(" "));
          names.push(content instanceof GapError ? "LOST" : nameEvent(content.id, content.topic, content.isRemoved));
          this.positions.push(offset && log.format(offset));
        }
      }
    };
    const head = await log.head();
    read.beforeStart?.();
    const { after, snapshot } = await log.locate(head);
    await addPages(snapshot?.pages ?? []);
    await addPages(log.scan(after, read.isLive ? await log.head() : head, false));
    return names.join(" ");
  }

  /** Opens the log for a subscription. Each event is gone when it is loaded. */
  openLog(read: Read): Log<Offset> {
    const { from, isResumable = false, isLive = false, includeExpired, before, firstLive, beforePage } = read;
    let pages = 0;
    return new TableLog({
      filters: [">"],
      matches: () => true,
      from,
      before: before === undefined ? undefined : toTime(before),
      isLive,
      includeExpired,
      signal: new AbortController().signal,
      reservePage() {
        beforePage?.[++pages]?.();
        return 2 / ROWS_PER_PAGE;
      },
    }, { reader: this, load: () => "gone", isResumable, findFirstLive: () => firstLive });
  }

  [Symbol.dispose](): void {
    this.table[Symbol.dispose]();
  }
}

// Where a subscription begins.

Deno.test("a read from now begins with an event that came between the call and its start", async () => {
  using reader = new Reader("a", "b");
  assert.equal(await reader.subscribe({ from: "now", firstLive: 2 }), "b2");
});

Deno.test("a live read since a date gets each later arrival, whatever its date", async () => {
  for (const [date, expected] of [[2, "b2 c3"], [9, "c3"]] as const) {
    using reader = new Reader("a", "b");
    const beforeStart = () => reader.table.append("c@0");
    const from = { since: toTime(date) };
    assert.equal(await reader.subscribe({ from, isResumable: true, isLive: true, beforeStart }), expected);
  }
});

Deno.test("a read finds its start by the date of an event whose number is forgotten", async () => {
  using reader = new Reader("b", "a", "b", "a");
  const { id } = reader.table.read()[1];
  reader.table.remove(2, 4);
  assert.equal(await reader.subscribe({ from: { after: id } }), "b3 (a4)");
  assert.equal(await reader.subscribe({ from: { last: 1, before: id } }), "b1 b3");
});

Deno.test("a read of the last events leaves out an earlier one with the same time", async () => {
  using reader = new Reader("a@1", "b@1", "c");
  assert.equal(await reader.subscribe({ from: { last: 2 } }), "b2 c3");
});

Deno.test("a read of the last events counts by arrival when one is dated in the future", async () => {
  using reader = new Reader("a@50", "b");
  reader.table.now = 10;
  assert.equal(await reader.subscribe({ from: { last: 1 } }), "b2");
});

Deno.test("a read of the latest events has no gap for one that the store finds missing at its start", async () => {
  using reader = new Reader("a", "a");
  reader.confirmRows = () => (reader.table.remove(2), reader.update());
  assert.equal(await reader.subscribe({ from: "latest", isResumable: true }), "a1");
});

Deno.test("a read continues from each of its positions", async () => {
  using reader = new Reader("a", "b@5", "b@2", "a@6", "c@1", "d@7");
  for (const from of ["start", "latest", { since: toTime(5) }, { last: 3 }] as const) {
    const names = (await reader.subscribe({ from, isResumable: true })).split(" ");
    for (const [at, after = ""] of reader.positions.entries()) {
      assert.equal(await reader.subscribe({ from: { after }, isResumable: true }), names.slice(at + 1).join(" "));
    }
  }
});

Deno.test("a position keeps its first date when it is from the directory that has moved here", async () => {
  using reader = new Reader("a", "b", "c");
  const selection = { upTo: 3, floor: { time: FILE_NAME_ID_FORMAT.toKeyPrefix(toTime(2)), seq: 0 } };
  const after = formatPosition({ epoch: reader.table.head().epoch, seq: 0, selection });
  assert.equal(await reader.subscribe({ from: { after }, isResumable: true }), "b2 c3");
});

// Removals during a read.

Deno.test("a read of the latest events has one of each topic when they are replaced and removed", async () => {
  for (const [isLive, expected] of [[false, "b3 a4"], [true, "b3 a4 b5"]] as const) {
    using reader = new Reader("a", "b", "b");
    const beforeStart = () => {
      reader.table.append("a", "b");
      reader.table.remove(1, 2);
    };
    assert.equal(await reader.subscribe({ from: "latest", isLive, beforeStart }), expected);
  }
});

Deno.test("a resumable read of the latest events has a gap only for one that was the latest", async () => {
  using reader = new Reader("a", "a", "b", "d");
  const beforeStart = () => {
    reader.table.append("c");
    reader.table.remove(1, 3, 5);
  };
  assert.equal(await reader.subscribe({ from: "latest", isResumable: true, beforeStart }), "a2 (b3) d4 (c5)");
});

Deno.test("a resumable read of the latest events lists a topic that is replaced twice before its search", async () => {
  using reader = new Reader("a", "b");
  const beforeStart = () => {
    reader.table.append("a", "a", "b", "b");
    reader.table.remove(1, 3, 5);
  };
  // The subscription asks for the successor of a tombstone. The topic that has its event needs none.
  assert.equal(await reader.subscribe({ from: "latest", isResumable: true, beforeStart }), "b2 (a3)");
  assert.deepEqual(reader.positions, Array(2).fill(`${reader.head.epoch}.2.0`));
});

Deno.test("a read of the latest events lists a topic that is replaced twice during the search for another", async () => {
  using reader = new Reader("a", "b");
  const { table } = reader;
  const replace = (topic: string, seq: number) => (table.append(topic), table.remove(seq));
  const findRemovedSince = table.findRemovedSince.bind(table);
  const hook = replaceMethod(table, "findRemovedSince", (seq) => {
    hook[Symbol.dispose]();
    replace("b", 2);
    replace("b", 5);
    return findRemovedSince(seq);
  });
  // The subscription asks for the successor of a tombstone.
  assert.equal(await reader.subscribe({ from: "latest", beforeStart: () => replace("a", 1) }), "(b5) a3");
});

Deno.test("each kind of read reports a tombstone beyond its end once", async () => {
  for (const isResumable of [false, true]) {
    for (const [isLive, expected] of [[false, "a1 b2 (c3) e5 f6 (d8)"], [true, "a1 b2 (c3) e5 f6 g7 (d8)"]] as const) {
      using reader = new Reader("a", "b", "c", "d", "e", "f");
      const removeEvents = () => {
        reader.table.append("g", "d");
        reader.table.remove(3, 4, 8);
      };
      assert.equal(
        await reader.subscribe({ from: "start", isResumable, isLive, beforePage: { 2: removeEvents } }),
        expected,
      );
    }
  }
});

Deno.test("a read reports a removal that comes just before its last page", async () => {
  using reader = new Reader("a", "b", "c", "d");
  const removeEvents = () => {
    reader.table.append("c");
    reader.table.remove(3, 5);
  };
  const read = { from: "start", isResumable: true, beforePage: { 2: removeEvents } } as const;
  assert.equal(await reader.subscribe(read), "a1 b2 d4 (c5)");
});

Deno.test("a position before a tombstone differs from that of a reader with the later events in memory", async () => {
  using reader = new Reader("a", "b");
  const { epoch } = reader.table.head();
  reader.table.remove(2);
  await reader.subscribe({ from: { after: `${epoch}.0` }, isResumable: true });
  const [position = ""] = reader.positions;
  assert.notEqual(position, `${epoch}.1`);
  assert.equal(formatPosition(parsePosition(position, reader.ids)), position);
});

Deno.test("an expired event is no gap when it is removed after its row was read", async () => {
  using reader = new Reader("a");
  reader.table.database.run("UPDATE log SET expires = 1");
  const loaded = await Array.fromAsync([false, true], async (includeExpired) => {
    const log = reader.openLog({ from: "start", includeExpired });
    const head = await log.head();
    const [{ entries: [{ content }] }] = await Array.fromAsync(log.scan({ ...head, seq: 0 }, head, false));
    assert(content !== undefined && "isRemoved" in content);
    const event = log.load?.(content);
    return event instanceof RawEvent ? event.topic : event;
  });
  assert.deepEqual(loaded, ["none", "a"]);
});

Deno.test("a read since a date gets a tombstone with an earlier date, which stands for a missed event", async () => {
  using reader = new Reader("a@9", "b@4", "a@5", "a@1");
  const beforePage = { 2: () => reader.table.remove(1, 3, 4) };
  assert.equal(await reader.subscribe({ from: { since: toTime(3) }, isResumable: true, beforePage }), "a1 b2 (a4)");
});

// A table that is replaced during a read.

const KINDS_OF_READ = [false, true].flatMap((isResumable) =>
  (["start", "latest"] as const).map((from) => ({ from, isResumable }))
);

Deno.test("a read gets a gap and all stored events when a new table replaces its own", async () => {
  for (const read of KINDS_OF_READ) {
    using reader = new Reader("a", "b", "c", "d", "e", "f");
    const table = new Connection();
    table.append("x", "y", "z");
    table.remove(2);
    const beforePage = { 1: () => reader.replaceTable(table) };
    // A plain read of the latest events begins its first query after it has reserved the page.
    const first = read.from === "latest" && !read.isResumable ? "" : "a1 b2 ";
    assert.equal(await reader.subscribe({ ...read, beforePage }), `${first}LOST x1 z3`);
  }
});

/** Copies the table of a reader. Returns a function that restores the copy, and adds events to it as a new process. */
function backUp(reader: Reader, path: string): (...events: readonly string[]) => void {
  reader.table.database.run("VACUUM INTO ?", path);
  return (...events) => {
    const restored = new Connection(path);
    restored.append(...events);
    reader.replaceTable(restored);
  };
}

Deno.test("a read gets a gap and skips no event when a restored table reuses its numbers", async () => {
  for (const read of KINDS_OF_READ) {
    using directory = temporaryDirectory();
    using reader = new Reader("a", "b", "c");
    const restore = backUp(reader, `${directory.path}/backup`);
    reader.table.append("c", "d", "e");
    const names = await reader.subscribe({ ...read, beforePage: { 1: () => restore("x", "y") } });
    const isList = read.from === "latest" && !read.isResumable;
    assert.equal(names, isList ? "a1 b2 LOST x4 y5" : read.isResumable ? "a1 b2 LOST c3 x4 y5" : "a1 b2 c3 LOST x4 y5");
  }
});

Deno.test("a read of the last events keeps its first date when a restored table reuses that number", async () => {
  using directory = temporaryDirectory();
  using reader = new Reader("a@5", "b@6", "c@7");
  const restore = backUp(reader, `${directory.path}/backup`);
  reader.table.append("d@3");
  const read = { from: { last: 4 }, before: 10, isResumable: true, beforePage: { 1: () => restore("x@9") } };
  assert.equal(await reader.subscribe(read), "a1 b2 LOST c3 x4");
});

// The live subscriptions of a bus.

Deno.test("the new rows for the tails come a page at a time, with their tombstones", () => {
  using table = new Connection();
  const start = table.head();
  table.append("a", ...Array(ROWS_PER_PAGE).fill("b"));
  table.remove(1);
  const first = readNewRows(table, start);
  const second = first && readNewRows(table, first.reached);
  assert.deepEqual([first?.entries.length, second?.entries.length], [ROWS_PER_PAGE, 1]);
  assert.partialDeepStrictEqual(first?.entries[0].content, { topic: "a", isRemoved: true });
});

Deno.test("the shared cache loads an event again after a second, or when another one has its number", () => {
  using table = new Connection();
  table.append("a");
  const [row] = table.read();
  let loads = 0;
  using _clock = steppedClock(0);
  const cache = new SharedEventCache(({ id }) => {
    loads++;
    return new RawEvent({ id, time: toTime(1), topic: "a", payload: new Uint8Array() });
  });
  const countLoads = (id: string) => (cache.load({ ...row, id }), loads);
  assert.deepEqual(["first", "first", "other"].map(countLoads), [1, 1, 2]);
  skipTime(1000);
  assert.equal(countLoads("other"), 3);
});
