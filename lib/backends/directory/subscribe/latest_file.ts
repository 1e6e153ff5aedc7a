/**
 * The file `DIR/latest`: the last event of each topic when a large directory was last listed. With it, a new process
 * knows them at once. A listing of a million events takes seconds.
 *
 * The file is a cache. It can be removed at any time, and is not used if it is damaged. It is exact while `events/` has
 * not changed. Ollie's publishers add the names of later events to `DIR/recent/`. Only a listing finds the events of
 * other programs.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { millisecondsOf } from "../../../bus/event/time.ts";
import { parseShortJson } from "../../../internal/text/json.ts";
import { createReplacement, discard } from "../../../internal/files/locked_file.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { readPlain } from "../../../internal/files/plain_file.ts";
import { SETTLED_MS } from "../follow/followed_directory.ts";
import { existingEvents, LatestNames } from "./latest_names.ts";
import { checkPart, makePart, shareAsEvents } from "../layout.ts";
import { recentNamesSince } from "../follow/recent_names_reader.ts";

const FORMAT = "ollie latest 1";

const NEWLINE = 10;

/** Maximum bytes of the file. Ollie writes 30 MB at most, but another user may have written any number. */
const MAX_BYTES = 32 * 1024 * 1024;

/** The content of the file. */
interface LatestRecord {
  readonly format: typeof FORMAT;
  /** Each event that arrived before this moment is considered: ISO 8601, UTC. */
  readonly began: string;
  /**
   * Inode and modification time of `events/` when the file was written; empty if the last event of a topic had been
   * removed by then.
   */
  readonly events: string;
  /** The names of the events. */
  readonly names: readonly string[];
}

/** The last events of the topics, as far as a new process knows them. */
export interface StoredLatest {
  /** The events. Some of them may have been removed. */
  readonly latest: LatestNames;
  /**
   * Whether no event has been published or removed since the file was written. Then each event exists, and none is
   * missing.
   */
  isExact(): boolean;
}

/**
 * Reads the file, and the recent names.
 *
 * @param bus the directory of the bus
 * @returns `undefined` if the file is missing or damaged, or is so old that events of Ollie's publishers may be missing
 */
export async function readLatest(bus: string): Promise<StoredLatest | undefined> {
  try {
    const bytes = readPlain(`${bus}/latest`, false, MAX_BYTES);
    const digestEnd = bytes.indexOf(NEWLINE);
    const json = bytes.subarray(digestEnd + 1);
    const utf8 = new TextDecoder();
    if (await digestOf(json) !== utf8.decode(bytes.subarray(0, digestEnd))) return undefined;
    if (isTurnOver()) await yieldToEventLoop();
    // The digest shows that Ollie wrote the text, or a user who wants to delay others. `parseShortJson` refuses a text
    // that takes long to parse.
    const { format, began, events, names } = parseShortJson(utf8.decode(json)) as LatestRecord;
    if (format !== FORMAT) return undefined;
    const isExact = () => {
      const now = unlessMissing(() => versionOf(bus));
      return now?.text === events && now.time + SETTLED_MS < millisecondsOf(began);
    };
    const recent = isExact() ? [] : await recentNamesSince(bus, began);
    return recent && { latest: await LatestNames.of([...names, ...recent]), isExact };
  } catch {
    // A listing finds the events.
    return undefined;
  }
}

/**
 * Writes the file, if this process may do so.
 *
 * @param bus the directory of the bus
 * @param began a moment; each event that arrived before it is considered
 * @param names the names of the last events
 */
export async function writeLatest(bus: string, began: string, names: readonly string[]): Promise<void> {
  // Without this, Deno might ask the user for the permission.
  if (Deno.permissions.querySync({ name: "write", path: bus }).state !== "granted") return;
  try {
    const version = versionOf(bus).text;
    const there = await existingEvents(bus, names);
    const events = there.length === names.length ? version : "";
    const json = JSON.stringify({ format: FORMAT, began, events, names: there } satisfies LatestRecord);
    const text = `${await digestOf(new TextEncoder().encode(json))}\n${json}`;
    // In tmp/, because prune removes what a killed process leaves there.
    makePart(bus, "tmp");
    const replacement = createReplacement(`${bus}/latest`, text, `${bus}/tmp/latest`);
    try {
      shareAsEvents(bus, replacement);
      Deno.renameSync(replacement.path, `${bus}/latest`);
      replacement.file.close();
    } catch {
      discard(replacement);
    }
  } catch {
    // This user may not write there, or the disk is full.
  }
}

/**
 * Returns what changes with each change of `events/`: its inode and its modification time, in milliseconds since 1970.
 */
function versionOf(bus: string): { readonly text: string; readonly time: number } {
  const { ino, mtime } = checkPart(bus, "events");
  const time = mtime?.getTime() ?? Infinity;
  return { text: `${ino} ${time}`, time };
}

async function digestOf(bytes: BufferSource): Promise<string> {
  return new Uint8Array(await crypto.subtle.digest("SHA-256", bytes)).toBase64();
}
