/**
 * A bus on NATS as the target of retention and of `prune`. The limits of a stream cannot serve for that, since they
 * also remove unfinished jobs. Delayed events are in another stream, so they stay. So do the copies of retained events,
 * to which only the limits of bytes apply.
 *
 * @module
 */
import { BusError } from "../../../platform/errors/bus_error.ts";
import type { Log } from "../../../platform/runtime/callbacks.ts";
import { ROW_OVERHEAD_BYTES } from "../../store/event_table.ts";
import type { PruneRun, RunOptions } from "../../store/retention/pruning.ts";
import type { RetentionTarget } from "../../store/retention/retention.ts";
import { hasLimit, type Rule } from "../../store/retention/rules.ts";
import { MISSING_FEATURES } from "../missing_features.ts";
import type { NatsRetainedEvents } from "../retained_events.ts";
import type { GroupSource } from "../work/nats_groups.ts";
import { EventCounts } from "./event_counts.ts";
import { coversStream, StreamPruning } from "./pruning.ts";
import type { Stream } from "./stream.ts";

/** The cost of a run to the servers, at least, in milliseconds. So an idle bus asks them twice a second. */
const MIN_SCAN_MS = 25;

/** The parts of a bus that retention uses. */
interface RetentionSource extends GroupSource {
  readonly retained: NatsRetainedEvents;
}

/** Prunes one bus. Its runs must all have the same rules. */
export class StreamRetention implements RetentionTarget {
  readonly name: string;
  readonly #connect: () => Promise<RetentionSource>;
  #counts: { readonly events: EventCounts; readonly copies: EventCounts } | undefined;

  /** @param name the address of the bus, for the log */
  constructor(name: string, connect: () => Promise<RetentionSource>) {
    this.name = name;
    this.#connect = connect;
  }

  exists(): boolean {
    return true;
  }

  readVersion(): undefined {}

  /** @throws {BusError} If the stream cannot express a rule, or a request fails. */
  async prune(rules: readonly Rule[], options: RunOptions): Promise<PruneRun> {
    const { stream, records, retained } = await this.#connect();
    checkRules(stream, rules);
    const counts = this.#counts ??= {
      events: new EventCounts(rules),
      copies: new EventCounts(rules.map((rule) => toCopyRule(stream, rule))),
    };
    const runs = [new StreamPruning(stream, counts.events, options, records)];
    try {
      await stream.requestOnce("prune the events", async () => {
        await stream.checkSettings("prune");
        await runs[0].run();
        const copies = await findCopiesToPrune(retained, rules);
        if (copies === undefined) return;
        runs.push(new StreamPruning(copies, counts.copies, { ...options, listReaders: undefined }, undefined));
        await runs[1].run();
      });
    } catch (error) {
      if (!options.signal?.aborted) throw error;
    }
    const [{ removed, rules: ruleRuns, scanMs, hasUnread, fullQuotas }, ofCopies] = runs;
    removed.events += ofCopies?.removed.events ?? 0;
    removed.bytes += ofCopies?.removed.bytes ?? 0;
    return { removed, rules: ruleRuns, scanMs: Math.max(scanMs, MIN_SCAN_MS), hasUnread, fullQuotas };
  }

  close(): void {}
}

/**
 * Checks that retention can apply some rules to a stream, and warns of the stream's own limits.
 *
 * @throws {BusError} If the stream cannot express a rule, or the request fails.
 */
export async function checkRetention(stream: Stream, rules: readonly Rule[], log: Log): Promise<void> {
  checkRules(stream, rules);
  await stream.requestOnce("read the settings", () => stream.checkSettings("prune"));
  const { name } = stream;
  const { config } = await stream.requestOnce("read the limits", () => stream.fetchInfo());
  for (const limit of ["max_age", "max_msgs", "max_bytes", "max_msgs_per_subject"] as const) {
    if (config[limit] <= 0 || (config.discard === "new" && (limit === "max_msgs" || limit === "max_bytes"))) continue;
    log(
      `the stream ${name} has the limit ${limit}, which also removes unfinished jobs; unset the limit with nats stream edit`,
    );
  }
}

/** @throws {BusError} If a stream cannot express a rule, or subscribers could not detect its removals. */
function checkRules(stream: Stream, rules: readonly Rule[]): void {
  const createError = (reason: string) =>
    new BusError("unsupported", `cannot prune the stream ${JSON.stringify(stream.name)}: ${reason}`);
  for (const rule of rules.filter(hasLimit)) {
    if (rule.keepLatest) {
      throw createError(
        `${MISSING_FEATURES.keepLatest.reason}; leave out keep-latest, and publish with --retain instead`,
      );
    }
    if (rule.isPerTopic) {
      throw createError(`${MISSING_FEATURES.perTopic.reason}; use older-than, or a directory or a SQLite bus`);
    }
    if (coversStream(stream, rule, rules) || stream.hasMinorVersion(10)) continue;
    throw createError(
      "on NATS 2.9, pruning only some subjects would let subscribers miss events without a gap error; " +
        "upgrade to 2.10, or " +
        (stream.isExclusive ? "prune without a filter" : `give ${stream.prefix}.> a stream of its own`),
    );
  }
}

/** Returns the rule for the copies of a rule's retained events. Their topics begin with the prefix of the bus. */
function toCopyRule({ prefix }: Stream, { filters, maxBytes }: Rule): Rule {
  return {
    filters: filters.map((filter) => `${prefix}.${filter === "*" ? ">" : filter}`),
    maxBytes,
    isPerTopic: false,
  };
}

/** Returns the stream of the copies, if they may exceed a limit. To count them is slow, since they change. */
async function findCopiesToPrune(retained: NatsRetainedEvents, rules: readonly Rule[]): Promise<Stream | undefined> {
  const maxBytes = Math.min(...rules.map(({ maxBytes = Infinity }) => maxBytes));
  const stream = maxBytes < Infinity ? (await retained.sideStream.open(false))?.stream : undefined;
  if (stream === undefined) return undefined;
  const { bytes, messages } = (await stream.fetchInfo()).state;
  // As JSON, the headers of an event can take twice their bytes.
  return 2 * bytes + messages * ROW_OVERHEAD_BYTES > maxBytes ? stream : undefined;
}
