/**
 * The file `DIR/pruned`, which names the last event to have arrived among those that prune has removed. An index that
 * has never numbered that event may have missed others, too. So readers that cannot use the shared index learn of gaps.
 *
 * The order of arrival is not known exactly: a listing numbers files by date, and a clock can be set back. So the file
 * names two events, the last by number and the last by the time of its rename. Usually they are the same.
 *
 * @module
 */
import { isOutOfFiles } from "../../../internal/errors.ts";
import { readPlainText } from "../../../internal/files/plain_file.ts";
import { discard, inheritPermissions, storeFile, syncPath, temporaryPath } from "../../../internal/files/writer.ts";
import { makePart } from "../layout.ts";
import { isEventName } from "../name.ts";

/** Maximum bytes of the file: two names as JSON. */
const MAX_BYTES = 4096;

/** The content of the file. */
export interface LastPruned {
  /** The name of the event with the highest number. */
  readonly byNumber: string;
  /** The name of the event with the latest `ctime`. */
  readonly byTime: string;
  /** That time, in milliseconds since 1970. */
  readonly time: number;
}

/** An event that prune is about to remove. */
export interface Removal {
  readonly name: string;
  readonly seq: number;
  /** The `ctime` of its file, in milliseconds since 1970. */
  readonly time: number;
}

/** Reads the file. Returns `undefined` if it is missing, or another program has written it. */
export function readLastPruned(bus: string): LastPruned | undefined {
  try {
    const text = readPlainText(`${bus}/pruned`, MAX_BYTES);
    const { byNumber, byTime, time } = JSON.parse(text);
    const isValid = [byNumber, byTime].every((name) => typeof name === "string" && isEventName(name));
    return isValid && typeof time === "number" ? { byNumber, byTime, time } : undefined;
  } catch (error) {
    if (isOutOfFiles(error)) throw error;
    return undefined;
  }
}

/**
 * Records removals, and resolves when that would survive a power cut.
 *
 * @param findSeq returns the number of an earlier removal, if the index knows it
 */
export async function recordPruned(
  bus: string,
  removals: readonly Removal[],
  findSeq: (name: string) => number | undefined,
): Promise<void> {
  const candidates = [...removals];
  const old = readLastPruned(bus);
  if (old !== undefined) {
    candidates.push({ name: old.byNumber, seq: findSeq(old.byNumber) ?? 0, time: 0 });
    // A time in the future would hide all later removals.
    if (old.time <= Date.now()) candidates.push({ name: old.byTime, seq: findSeq(old.byTime) ?? 0, time: old.time });
  }
  const byNumber = candidates.reduce((a, b) => b.seq > a.seq ? b : a);
  const byTime = candidates.reduce((a, b) => (b.time - a.time || b.seq - a.seq) > 0 ? b : a);
  const last: LastPruned = { byNumber: byNumber.name, byTime: byTime.name, time: byTime.time };
  makePart(bus, "tmp");
  const temporary = temporaryPath(`${bus}/tmp/pruned`);
  try {
    await storeFile(temporary, `${JSON.stringify(last)}\n`, inheritPermissions(Deno.statSync(bus), "file"));
    Deno.renameSync(temporary, `${bus}/pruned`);
  } catch (error) {
    discard(temporary);
    throw error;
  }
  await syncPath(bus);
}
