/**
 * The upkeep of a bus: publishing the events that are due, and removing those that have expired or exceed its limits.
 *
 * @module
 */
import { inflect } from "../../platform/encoding/plural.ts";
import type { BusError } from "../../platform/errors/bus_error.ts";
import type { Position } from "./position/position.ts";

/** Limits of a bus. An event over any of them is removed. Only a limit of bytes removes a retained event. */
export interface PruneLimits {
  /**
   * Maximum age of an event in milliseconds. Both its date and the time when it was written to this bus must be older.
   * So a new copy of an old event stays.
   */
  readonly olderThanMs?: number | undefined;
  /** Maximum number of events. The newest stay. In `prune`, 0 with a `filter` also removes retained events. */
  readonly keep?: number | undefined;
  /**
   * Maximum bytes of all events together. An event counts as its payload, its topic, its headers and `via` as JSON, and
   * 256 bytes. The oldest events are removed first, and retained events after all others.
   */
  readonly maxBytes?: number | undefined;
  /** Maximum number of events of each topic. Its rule cannot have `keep` or `maxBytes`, which topics share. */
  readonly keepPerTopic?: number | undefined;
  /** Maximum bytes of the events of each topic. Its rule cannot have `keep` or `maxBytes`. */
  readonly maxBytesPerTopic?: number | undefined;
  /** Whether the last event of each topic stays as a retained event does. `@default {false}` */
  readonly keepLatest?: boolean | undefined;
}

/** Limits for some topics. They count only the events to which the rule applies. Without a limit, these all stay. */
export interface PruneRule extends PruneLimits {
  /**
   * The topics of the rule: one filter or several. One that only looks like a pattern, such as `*:c7` or `file-*`, is
   * refused. For a topic of such a name, begin the filter with a backslash. `@default {">"}`
   */
  readonly filter?: string | readonly string[] | undefined;
}

/** One rule, or several. The first rule that matches an event applies, and an event that no rule matches stays. */
export interface PrunePolicy extends PruneRule {
  /** Rules in their order. Limits beside this list are one more rule, after these. */
  readonly rules?: readonly PruneRule[] | undefined;
}

/** Limits and options of `prune`. */
export interface PruneOptions extends PrunePolicy {
  /**
   * Whether to remove events that a work group has not finished, too. Their jobs are then dead.
   *
   * @default {false}
   */
  readonly force?: boolean | undefined;
  /**
   * Whether to count the events that exceed the limits, and remove none.
   *
   * @default {false}
   */
  readonly dryRun?: boolean | undefined;
  /** Stops early when aborted. The result counts what was removed before. */
  readonly signal?: AbortSignal | undefined;
  /** Receives the progress, after each step. */
  readonly onProgress?: ((progress: PruneProgress) => void) | undefined;
}

/** Progress of a run. */
export interface PruneProgress {
  /** The current phase. */
  readonly phase: "looking" | "removing";
  /** Number of events or files that this phase has handled. */
  readonly done: number;
  /** Total number of events or files in this phase, if known. */
  readonly total: number | undefined;
}

/** The events that were removed, or would be with `dryRun`. */
export interface Pruned {
  /** Number of events. */
  readonly events: number;
  /** Bytes of the events, as `maxBytes` counts them. */
  readonly bytes: number;
  /** Number of files in a directory's `tmp/` that killed writers have left. */
  readonly orphans: number;
  /** Number of events that are dated in the future, and stay. */
  readonly ahead: number;
  /** Number of events that are dated before `olderThanMs`, and stay because they arrived later, as in an import. */
  readonly arrivedLater: number;
  /** Number of events beyond the limits that stay, since a work group has not finished them. */
  readonly unfinished: number;
  /** Names of those groups. If several groups hold the same events, some may be missing. */
  readonly blockingGroups: readonly string[];
  /** Number of events beyond the limits that stay, since they are the retained ones of their topics. */
  readonly retained: number;
  /** Number of events beyond the limits that stay, since they are the latest of a topic in which an older one stays. */
  readonly latest: number;
  /** Why the files of a directory or a SQLite bus may still have removed payloads, with a remedy. */
  readonly unerasedReason?: string | undefined;
}

/** The counts of a run that has found nothing. */
export const NOTHING_PRUNED: Pruned = {
  events: 0,
  bytes: 0,
  orphans: 0,
  ahead: 0,
  arrivedLater: 0,
  unfinished: 0,
  blockingGroups: [],
  retained: 0,
  latest: 0,
};

/** Names the groups that have blocked a run, as in `the work groups mail, resize`. */
export function formatBlockingGroups({ blockingGroups }: Pruned): string {
  return `the work ${inflect(blockingGroups.length, "group")} ${blockingGroups.toSorted().join(", ")}`;
}

/** Options of a bus for its upkeep. */
export interface UpkeepOptions {
  /**
   * Limits that the bus keeps for as long as it is open, as `--retention` of `ollie hub` does. A store refuses a limit
   * that it cannot express. The client of a hub or a 9P server ignores them with a warning.
   *
   * @default no limits: only expired events are removed
   */
  readonly retention?: PrunePolicy | undefined;
  /** Receives messages for the operator, such as that events cannot be removed. `@default {console.error}` */
  readonly log?: ((message: string) => void) | undefined;
}

/** The upkeep that a process does for a store, as a server uses it. */
export interface Upkeep {
  /** Whether the bus was opened with `retention`. */
  readonly hasRetention: boolean;

  /**
   * Whether a rule is full. It is also true for a minute after events have arrived faster than they were removed, or a
   * removal has failed.
   */
  readonly isBehind: boolean;

  /**
   * Returns why retention cannot make room for the events of a topic: unfinished jobs fill the limit of its rule. A
   * server then refuses restricted publishers; the bus itself does not.
   *
   * @returns a reason and a remedy that any client may read; `undefined` if there is room
   */
  findFullRule(topic: string): string | undefined;

  /**
   * Keeps the upkeep running, also without a subscriber, until the result is disposed of.
   *
   * @param getPosition returns the position of the server's subscription to all events. Retention keeps the events
   *   after it, whatever the limits, so that subscription must not stall
   */
  addServer(getPosition?: () => Position | undefined): Disposable;

  /**
   * Opens the store now instead of at its first use, and creates it if it is missing.
   *
   * @param onFailure called once if the files of a SQLite bus are replaced or damaged. The bus then takes no more
   *   events, so the process should exit
   * @throws {BusError} If the store cannot be opened or created.
   */
  openStore(onFailure: (error: BusError) => void): Promise<void>;

  /** Stops the upkeep, and resolves after the last event that it publishes or removes. The bus calls it on close. */
  close(): Promise<void>;
}
