/**
 * Chooses the events of a table that are beyond the limits of their rules. A directory and a database remove them.
 *
 * @module
 */
import { TimeSlice } from "../../async/event_loop.ts";
import { BusError } from "../../errors/bus_error.ts";
import { toErrorCode } from "../../errors/error_code.ts";
import { timeAt } from "../../time/clock.ts";
import type { EventTable, Row } from "../event_table.ts";
import { hasLimit, type PrunePolicy, type Rule, RuleEvents, SLICE } from "./rules.ts";

/** Limits and options of `prune`. */
export interface PruneOptions extends PrunePolicy {
  /**
   * Whether to remove events that a work group has not finished, too. Their jobs are then dead.
   *
   * @default {false}
   */
  readonly force?: boolean;
  /**
   * Whether to count the events that exceed the limits, and remove none.
   *
   * @default {false}
   */
  readonly dryRun?: boolean;
  /** Stops early when aborted. The result counts what was removed before. */
  readonly signal?: AbortSignal;
  /** Receives the progress, after each step. */
  readonly onProgress?: (progress: PruneProgress) => void;
}

/** Progress of a run. */
export interface PruneProgress {
  /** The current phase. */
  readonly doing: "looking" | "removing";
  /** Number of events or files that this phase has handled. */
  readonly done: number;
  /** Their total in this phase, if known. */
  readonly total: number | undefined;
}

/** The events that were removed, or would be with `dryRun`. */
export interface Pruned {
  /** Number of events. */
  readonly events: number;
  /** Bytes of their payloads. */
  readonly bytes: number;
  /** Number of files in a directory's `tmp/` that killed writers have left. */
  readonly orphans: number;
  /** Number of events that are dated in the future, and stay. */
  readonly ahead: number;
  /** Number of events beyond the limits that stay, since a work group has not finished them. */
  readonly unfinished: number;
  /** Number of events beyond the limits that stay, since they are the retained ones of their topics. */
  readonly retained: number;
}

/** Options of one run. */
export interface RunOptions extends Omit<PruneOptions, keyof PrunePolicy> {
  /**
   * Whether to skip the slow steps: to find files and rows without an event, and to free all pages. `@default {false}`
   */
  readonly isQuick?: boolean;
}

/** The counts of one rule in a run. */
export interface RuleRun {
  readonly rule: Rule;
  /** Number of its events before the run, without those dated in the future. */
  readonly total: number;
  /** Number of these that are left. */
  readonly left: number;
}

/** The result of a run, and its cost. */
export interface PruneRun {
  readonly removed: Pruned;
  /** The rules that have a limit, in their order. */
  readonly rules: readonly RuleRun[];
  /** Time spent scanning, in milliseconds. It excludes the removal of events and orphans. */
  readonly looked: number;
}

/** The events of a rule that exceed `keep` or `maxBytes`. */
interface Excess {
  /** Number of the events, without those dated in the future. */
  readonly total: number;
  /** The key of the last one in excess among these. */
  readonly lastKey: string;
  /** The number up to which the events dated in the future are in excess. */
  readonly lastSeq: number;
}

/** One run over one bus. */
export abstract class Pruning implements PruneRun {
  /** The counts so far. */
  readonly removed = { events: 0, bytes: 0, orphans: 0, ahead: 0, unfinished: 0, retained: 0 };
  readonly rules: RuleRun[] = [];
  protected readonly options: RunOptions;
  protected readonly timeSlice = new TimeSlice();
  /** Time spent on orphans and on removing, in milliseconds. */
  protected removing = 0;
  /** Maximum number of events that are removed at once. */
  protected readonly maxSliceRows: number = SLICE;
  #steps = 0;

  constructor(options: RunOptions) {
    this.options = options;
  }

  /**
   * Removes some events unless this is a dry run, and counts them.
   *
   * @param total number of all events that the run will have removed after this rule, if that is known
   */
  protected abstract removeSlice(slice: readonly Row[], table: EventTable, total: number | undefined): Promise<void>;

  /**
   * Returns whether a work group has yet to finish an event.
   *
   * @param opened takes the resources that the result needs
   */
  protected abstract findUnfinished(table: EventTable, opened: DisposableStack): Promise<(row: Row) => boolean>;

  /** Time spent scanning, in milliseconds. It excludes the removal of events and orphans. */
  get looked(): number {
    return this.timeSlice.worked - this.removing;
  }

  /** Removes the events that are beyond the limits. It holds a snapshot at times, so it needs its own connection. */
  protected async applyRules(table: EventTable, rules: readonly Rule[]): Promise<void> {
    for (const [at, rule] of rules.entries()) {
      if (hasLimit(rule)) await this.#applyRule(table, rule, rules.slice(0, at));
    }
  }

  /** @throws {BusError} For the error that has ended this run, unless the run was aborted. */
  fail(bus: string, reason: string, cause: unknown): void {
    if (this.options.signal?.aborted) return;
    const { events } = this.removed;
    const before = events === 0 ? "" : `; ${events} events were removed before that`;
    throw new BusError(toErrorCode(cause), `cannot prune ${bus}: ${reason}${before}`, { cause });
  }

  /**
   * Finds the events that exceed `keep` or `maxBytes`.
   *
   * If events dated in the future counted as the newest, they would push out all others. So the others count by date,
   * without them. One dated in the future is in excess if it exceeds a limit together with those that arrived later.
   *
   * @param now the key from which on events are dated in the future
   */
  async #findExcess(own: RuleEvents, { keep = Infinity, maxBytes = Infinity }: Rule, now: string): Promise<Excess> {
    const findLastOver = async (pages: Iterable<Row[]>, events: number, bytes: number) => {
      let last: Row | undefined;
      for (const rows of pages) {
        for (const row of rows) {
          if (events <= keep && bytes <= maxBytes) return last;
          last = row;
          events--;
          bytes -= row.bytes;
        }
        await this.step();
      }
      return last;
    };
    let { events, bytes } = own;
    for (const rows of own.byDate(now)) {
      events -= rows.length;
      for (const row of rows) bytes -= row.bytes;
      await this.step();
    }
    const byDate = await findLastOver(own.byDate(""), events, bytes);
    const byArrival = events < own.events ? await findLastOver(own.byArrival(), own.events, own.bytes) : undefined;
    return { total: events, lastKey: byDate?.key ?? "", lastSeq: byArrival?.seq ?? 0 };
  }

  /** Yields the events that are beyond a limit, by date, with `undefined` after each page. */
  *#selectBeyond(
    table: EventTable,
    own: RuleEvents,
    { olderThanMs }: Rule,
    excess: Excess,
    now: string,
  ): Generator<Row | undefined> {
    const oldest = olderThanMs === undefined ? 0 : Math.max(0, Date.now() - olderThanMs);
    const oldestKey = table.ids.keyBefore(timeAt(oldest));
    // An event is too old, whatever its date, if a later one has been stored for too long.
    let lastOldSeq = 0;
    present: for (const rows of own.byDate("")) {
      for (const row of rows) {
        const isOver = row.key <= excess.lastKey;
        if (row.key >= now || (!isOver && row.key >= oldestKey)) break present;
        const { age, stay } = isOver ? { age: 0, stay: 0 } : readAge(table, row);
        if (stay > (olderThanMs ?? Infinity)) lastOldSeq = Math.max(lastOldSeq, row.seq);
        // A write far in the future is from a clock that was wrong. Then the date decides.
        if (isOver || Math.abs(age) > (olderThanMs ?? Infinity)) yield row;
      }
      yield undefined;
    }
    for (const rows of own.byDate(now)) {
      for (const row of rows) {
        const isOver = row.seq <= Math.max(excess.lastSeq, lastOldSeq);
        if (isOver || (olderThanMs !== undefined && readAge(table, row).age > olderThanMs)) yield row;
        else this.removed.ahead++;
      }
      yield undefined;
    }
  }

  /** Removes the events of one rule that are beyond its limits, except for those that have to stay. */
  async #applyRule(table: EventTable, rule: Rule, earlier: readonly Rule[]): Promise<void> {
    // The totals and the rows must agree. Otherwise the events that another prune removes meanwhile would count twice.
    using snapshot = new DisposableStack();
    snapshot.use(table.database.snapshot());
    const own = await RuleEvents.count(table, rule, earlier, () => this.step());
    // No skew is allowed here: a clock that is seconds ahead would push out the new events of a busy bus.
    const now = table.ids.keyBefore(timeAt(Date.now() + 1));
    const excess = await this.#findExcess(own, rule, now);
    snapshot.dispose();

    const before = this.removed.events;
    const isCounted = rule.olderThanMs === undefined && rule.maxBytes === undefined && excess.total === own.events;
    const expected = isCounted ? before + excess.total - (rule.keep ?? 0) : undefined;
    const slice: Row[] = [];
    const flush = () => slice.length > 0 ? this.removeSlice(slice.splice(0), table, expected) : undefined;
    using opened = new DisposableStack();
    let isUnfinished: ((row: Row) => boolean) | undefined;
    for (const row of this.#selectBeyond(table, own, rule, excess, now)) {
      if (slice.length === this.maxSliceRows) await flush();
      if (row === undefined) {
        await this.step();
        continue;
      }
      if (row.isRetained) {
        // An event that clears a topic can be removed only after the earlier ones.
        if (row.bytes === 0) await flush();
        if (table.isInForce(row)) {
          this.removed.retained++;
          continue;
        }
      }
      if (rule.keepLatest && table.isLatest(row)) continue;
      isUnfinished ??= this.options.force ? () => false : await this.findUnfinished(table, opened);
      if (isUnfinished(row)) this.removed.unfinished++;
      else slice.push(row);
    }
    await flush();
    this.rules.push({ rule, total: excess.total, left: Math.max(0, excess.total - (this.removed.events - before)) });
  }

  /** Reports one more step, and yields if the time slice is over. */
  protected step(): Promise<void> | undefined {
    const { signal, onProgress } = this.options;
    signal?.throwIfAborted();
    onProgress?.({ doing: "looking", done: ++this.#steps, total: undefined });
    return this.rest();
  }

  /** Lets other work run, if the time slice is over. */
  protected rest(): Promise<void> | undefined {
    return this.timeSlice.turn();
  }
}

/** Returns the milliseconds since the last write to an event, and since its arrival. A copy can have an old write. */
function readAge(table: EventTable, { id }: Row): { readonly age: number; readonly stay: number } {
  const { written = -Infinity, arrived = Infinity } = table.readTimes(id);
  return { age: Date.now() - written, stay: Date.now() - arrived };
}
