/**
 * Reads all names in a directory of events, and selects those that are new.
 *
 * @module
 */
import { namesIn } from "../names/listing.ts";
import { parseName } from "../names/name.ts";
import { NameSet } from "../names/set.ts";

/** Options of {@linkcode scanEvents}. */
export interface ScanOptions {
  /** The events that need no closer look. */
  readonly known: { has(name: string): boolean };
  /** Number of events at the last scan. */
  readonly expected: number;
  /** Whether to return the names of all events. */
  readonly isCollecting: boolean;
  /** Whether an event that is not known counts as new, by its time: ISO 8601, UTC. */
  readonly isNew: (time: string) => boolean;
  /** Whether to stop early. */
  readonly isCancelled: () => boolean;
}

/** The events in a directory. */
export interface Scan {
  /** All events. */
  readonly present: NameSet;
  /** Their names in no order; empty unless the caller collects them. */
  readonly names: readonly string[];
  /** The names of the new events, in no order. */
  readonly found: readonly string[];
  /** Whether there is no such directory. */
  readonly isMissing: boolean;
}

/**
 * Scans a directory. The event loop has a turn after every few names.
 *
 * @param path the directory
 * @param options what counts as new
 * @throws {Error} If the directory exists, but cannot be read.
 */
export async function scanEvents(path: string, options: ScanOptions): Promise<Scan> {
  const { known, expected, isCollecting, isNew, isCancelled } = options;
  const present = new NameSet(expected);
  const names: string[] = [];
  const found: string[] = [];
  try {
    for await (const piece of namesIn(path)) {
      if (isCancelled()) break;
      for (const name of piece) {
        // Nearly all names of a large directory are known, so they have been parsed before.
        if (known.has(name)) {
          if (present.add(name) && isCollecting) names.push(name);
          continue;
        }
        const parsed = parseName(name);
        if (parsed === undefined || !present.add(name)) continue;
        if (isCollecting) names.push(name);
        if (isNew(parsed.time)) found.push(name);
      }
    }
    return { present, names, found, isMissing: false };
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return { present, names, found, isMissing: true };
    throw error;
  }
}
