/**
 * Chooses the events of a table that are beyond the limits of their rules. A directory and a database remove them.
 *
 * @module
 */
import { hasPassed } from "../../../core/event/expiry.ts";
import { TimeSlice } from "../../../platform/async/event_loop.ts";
import { BusError } from "../../../platform/errors/bus_error.ts";
import { toErrorCode } from "../../../platform/errors/error_code.ts";
import { formatEpochMs } from "../../../platform/time/clock.ts";
import type { Counts, EventTable, Row } from "../event_table.ts";
import { hasLimit, PRUNE_BATCH_SIZE, type PrunePolicy, type Rule, RuleEvents } from "./rules.ts";

/** Number of keys that one query skips, in about a millisecond. */
const KEYS_PER_STEP = 16_384;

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
  readonly phase: "looking" | "removing";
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

/** The counts of one rule in a run. With limits per topic, those of the topic that was furthest above them. */
export interface RuleRun {
  readonly rule: Rule;
  /** Number of its events before the run, without those dated in the future. */
  readonly total: number;
  /** Number of these that are left. */
  readonly remaining: number;
}

/** The result of a run, and its cost. */
export interface PruneRun {
  readonly removed: Pruned;
  /** The rules that have a limit, in their order. */
  readonly rules: readonly RuleRun[];
  /** Time spent scanning, in milliseconds. It excludes the removal of events and orphans. */
  readonly scanMs: number;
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
export abstract class Pruner implements PruneRun {
  /** The counts so far. */
  readonly removed = { events: 0, bytes: 0, orphans: 0, ahead: 0, unfinished: 0, retained: 0 };
  readonly rules: RuleRun[] = [];
  protected readonly options: RunOptions;
  protected readonly timeSlice = new TimeSlice();
  /** Time spent on orphans and on removing, in milliseconds. */
  protected removalMs = 0;
  /** Maximum number of events that are removed at once. */
  protected maxBatchRows: number = PRUNE_BATCH_SIZE;
  #steps = 0;
  /** The expired events that a dry run has counted. A real run has removed them before it applies the limits. */
  readonly #countedSeqs = new Set<number>();

  constructor(options: RunOptions) {
    this.options = options;
  }

  /**
   * Removes some events unless this is a dry run, and counts them.
   *
   * @param total number of all events that the run will have removed after this rule, if that is known
   */
  protected abstract removeBatch(batch: readonly Row[], table: EventTable, total: number | undefined): Promise<void>;

  /**
   * Returns whether a work group has yet to finish an event.
   *
   * @param resources takes the resources that the result needs
   */
  protected abstract findUnfinished(table: EventTable, resources: DisposableStack): Promise<(row: Row) => boolean>;

  /** Time spent scanning, in milliseconds. It excludes the removal of events and orphans. */
  get scanMs(): number {
    return this.timeSlice.busyMs - this.removalMs;
  }

  /** Removes expired events, and those beyond the limits. It holds a snapshot, so it needs its own connection. */
  protected async applyRules(table: EventTable, rules: readonly Rule[]): Promise<void> {
    await this.#removeExpired(table);
    for (const [index, rule] of rules.entries()) {
      if (hasLimit(rule)) await this.#applyRule(table, rule, rules.slice(0, index));
    }
  }

  async #removeExpired(table: EventTable): Promise<void> {
    const now = Date.now();
    for (let rows: Row[] = []; (rows = table.readExpired(now, this.maxBatchRows, rows.at(-1))).length > 0;) {
      // The last retained event of a topic can be removed only after the earlier ones, which it hides.
      const isHiding = (row: Row) => row.isRetained && table.isEffectiveRetained(row);
      const { first = [], last = [] } = Object.groupBy(rows, (row) => isHiding(row) ? "last" : "first");
      if (first.length > 0) await this.removeBatch(first, table, undefined);
      const rest = last.filter((row) => !isHiding(row));
      if (rest.length > 0) await this.removeBatch(rest, table, undefined);
      if (this.options.dryRun) [...first, ...rest].forEach(({ seq }) => this.#countedSeqs.add(seq));
      await this.reportStep();
    }
  }

  /** @throws {BusError} For the error that has ended this run, unless the run was aborted. */
  fail(bus: string, reason: string, cause: unknown): void {
    if (this.options.signal?.aborted) return;
    const { events } = this.removed;
    const progressNote = events === 0 ? "" : `; ${events} events were removed before that`;
    throw new BusError(toErrorCode(cause), `cannot prune ${bus}: ${reason}${progressNote}`, { cause });
  }

  /**
   * Finds the events that exceed `keep` or `maxBytes`.
   *
   * If events dated in the future counted as the newest, they would push out all others. So the others count by date,
   * without them. One dated in the future is in excess if it exceeds a limit together with those that arrived later.
   *
   * @param futureKey the key from which on events are dated in the future
   */
  async #findExcess(
    table: EventTable,
    ruleEvents: RuleEvents,
    futureKey: string,
  ): Promise<Excess> {
    const { selection, limits: { keep = Infinity, maxBytes = Infinity } } = ruleEvents;
    const findLastExcess = async (pages: Iterable<Row[]>, events: number, bytes: number) => {
      let last: Row | undefined;
      for (const rows of pages) {
        for (const row of rows) {
          if (events <= keep && bytes <= maxBytes) return last;
          if (this.#countedSeqs.has(row.seq)) continue;
          last = row;
          events--;
          bytes -= row.bytes;
        }
        await this.reportStep();
      }
      return last;
    };
    const subtract = async ({ events, bytes }: Counts, afterKey: string, isSelected: (row: Row) => boolean) => {
      for (const rows of ruleEvents.readByDate(afterKey)) {
        for (const row of rows.filter(isSelected)) [events, bytes] = [events - 1, bytes - row.bytes];
        await this.reportStep();
      }
      return { events, bytes };
    };
    const counted = this.#countedSeqs;
    const stored = counted.size === 0 ? selection : await subtract(selection, "", ({ seq }) => counted.has(seq));
    const { events, bytes } = await subtract(stored, futureKey, ({ seq }) => !counted.has(seq));
    let lastKey = "";
    if (selection.areAll && counted.size === 0 && bytes <= maxBytes) {
      for (let excess = Math.ceil(events - keep); excess > 0; excess -= KEYS_PER_STEP) {
        lastKey = table.findKeyAfter(lastKey, Math.min(excess, KEYS_PER_STEP)) ?? lastKey;
        await this.reportStep();
      }
    } else lastKey = (await findLastExcess(ruleEvents.readByDate(""), events, bytes))?.key ?? "";
    const byArrival = events < stored.events
      ? await findLastExcess(ruleEvents.readByArrival(), stored.events, stored.bytes)
      : undefined;
    return { total: events, lastKey, lastSeq: byArrival?.seq ?? 0 };
  }

  /** Yields the events that are beyond a limit, by date, with `undefined` after each page. */
  *#selectBeyondLimits(
    table: EventTable,
    ruleEvents: RuleEvents,
    excess: Excess,
    futureKey: string,
  ): Generator<Row | undefined> {
    const { olderThanMs } = ruleEvents.limits;
    const cutoffKey = olderThanMs === undefined
      ? ""
      : table.ids.toKeyPrefix(formatEpochMs(Math.max(0, Date.now() - olderThanMs)));
    // An event is too old, whatever its date, if a later one has been stored for too long.
    let lastOldSeq = 0;
    present: for (const rows of ruleEvents.readByDate("")) {
      for (const row of rows) {
        const isExcess = row.key <= excess.lastKey;
        if (row.key >= futureKey || (!isExcess && row.key >= cutoffKey)) break present;
        const { ageMs, storedMs } = isExcess ? { ageMs: 0, storedMs: 0 } : readAge(table, row);
        if (storedMs > (olderThanMs ?? Infinity)) lastOldSeq = Math.max(lastOldSeq, row.seq);
        // A write far in the future is from a clock that was wrong. Then the date decides.
        if (isExcess || Math.abs(ageMs) > (olderThanMs ?? Infinity)) yield row;
      }
      yield undefined;
    }
    for (const rows of ruleEvents.readByDate(futureKey)) {
      for (const row of rows) {
        const isExcess = row.seq <= Math.max(excess.lastSeq, lastOldSeq);
        if (isExcess || (olderThanMs !== undefined && readAge(table, row).ageMs > olderThanMs)) yield row;
        else this.removed.ahead++;
      }
      yield undefined;
    }
  }

  /** Removes the events of one rule that are beyond its limits, except for those that have to stay. */
  async #applyRule(table: EventTable, rule: Rule, earlierRules: readonly Rule[]): Promise<void> {
    // The totals and the rows must agree. Otherwise the events that another prune removes meanwhile would count twice.
    using snapshot = new DisposableStack();
    snapshot.use(table.database.snapshot());
    const groups = await RuleEvents.count(table, rule, earlierRules, () => this.reportStep());
    // No skew is allowed here: a clock that is seconds ahead would push out the new events of a busy bus.
    const futureKey = table.ids.toKeyPrefix(formatEpochMs(Date.now() + 1));
    const excesses: Excess[] = [];
    for (const group of groups) {
      excesses.push(await this.#findExcess(table, group, futureKey));
      await this.reportStep();
    }
    snapshot.dispose();

    const isTotalKnown = rule.olderThanMs === undefined && rule.maxBytes === undefined &&
      groups.every(({ selection }, at) => selection.events === excesses[at].total);
    const expectedRemovals = isTotalKnown
      ? excesses.reduce((sum, { total }) => sum + total - (rule.keep ?? 0), this.removed.events)
      : undefined;
    const batch: Row[] = [];
    const flush = () => batch.length > 0 ? this.removeBatch(batch.splice(0), table, expectedRemovals) : undefined;
    using resources = new DisposableStack();
    let isUnfinished: ((row: Row) => boolean) | undefined;
    let run: RuleRun = { rule, total: 0, remaining: 0 };
    for (const [at, group] of groups.entries()) {
      const { total } = excesses[at];
      let remaining = total;
      for (const row of this.#selectBeyondLimits(table, group, excesses[at], futureKey)) {
        if (batch.length === this.maxBatchRows) await flush();
        if (row === undefined) {
          await this.reportStep();
          continue;
        }
        if (this.#countedSeqs.has(row.seq)) continue;
        if (row.isRetained) {
          // An event that clears a topic can be removed only after the earlier ones.
          if (row.bytes === 0 || hasPassed(row.expires)) await flush();
          if (table.isEffectiveRetained(row)) {
            this.removed.retained++;
            continue;
          }
        }
        if (rule.keepLatest && table.isLatest(row)) continue;
        isUnfinished ??= this.options.force ? () => false : await this.findUnfinished(table, resources);
        if (isUnfinished(row)) this.removed.unfinished++;
        else {
          batch.push(row);
          if (remaining > 0) remaining--;
        }
      }
      if (group.limits === rule && total - remaining >= run.total - run.remaining) run = { rule, total, remaining };
      await this.yieldIfExpired();
    }
    await flush();
    this.rules.push(run);
  }

  /** Reports one more step, and yields if the time slice is over. */
  protected reportStep(): Promise<void> | undefined {
    const { signal, onProgress } = this.options;
    signal?.throwIfAborted();
    onProgress?.({ phase: "looking", done: ++this.#steps, total: undefined });
    return this.yieldIfExpired();
  }

  /** Lets other work run, if the time slice is over. */
  protected yieldIfExpired(): Promise<void> | undefined {
    return this.timeSlice.yieldIfExpired();
  }
}

/** Returns the milliseconds since the last write to an event, and since its arrival. A copy can have an old write. */
function readAge(table: EventTable, { id }: Row): { readonly ageMs: number; readonly storedMs: number } {
  const { written = -Infinity, arrived = Infinity } = table.readTimes(id);
  return { ageMs: Date.now() - written, storedMs: Date.now() - arrived };
}
