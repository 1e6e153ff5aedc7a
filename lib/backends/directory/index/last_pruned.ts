/**
 * The file `DIR/pruned`, which names the last event of each topic to have arrived among those that prune has removed.
 * An index that has never indexed that event may have missed others of the topic, too. This lets readers without the
 * shared index detect gaps. The topics that were pruned longest ago share one record, which stands for all topics.
 *
 * The order of arrival is not known exactly: a listing orders files by date, and a clock can be set back. So a record
 * names two events, the last by sequence number and the last by the time of its rename. Usually they are the same.
 *
 * @module
 */
import { readRegularTextFile } from "../../../platform/files/regular_file.ts";
import {
  createFile,
  generateTemporaryPath,
  inheritPermissions,
  removeQuietly,
  syncPath,
} from "../../../platform/files/writer.ts";
import { isOutOfDescriptors } from "../../../platform/runtime/errors.ts";
import { ensureSubdirectory } from "../layout.ts";
import { isEventName, parseNameTopic } from "../name.ts";

/** Maximum number of topics with a record of their own. Prune writes the file for each slice of events. */
const MAX_TOPICS = 500;

/** Maximum bytes of the file: a record has two names, as JSON. */
const MAX_FILE_BYTES = (MAX_TOPICS + 1) * 4096;

/** A name in the file. */
export interface PrunedName {
  readonly name: string;
  /** The topic that the name stands for; `undefined` for all topics. */
  readonly topic: string | undefined;
}

/** A record. The file is a list of them, with the one that has changed last at its end. */
interface LastPruned {
  /** Whether the record stands for all topics, and not only for the topic of its events. */
  readonly isMerged: boolean;
  /** The name of the event with the highest number. */
  readonly byNumber: string;
  /** The name of the event with the latest `ctime`. */
  readonly byTime: string;
  /** The latest `ctime`, in milliseconds since 1970. */
  readonly time: number;
}

/** An event that prune is about to remove. */
export interface Removal {
  readonly name: string;
  readonly seq: number;
  /** The `ctime` of the event's file, in milliseconds since 1970. */
  readonly time: number;
}

/** Reads the file. Returns no record if it is missing, or another program has written it. */
function readRecords(busPath: string): LastPruned[] {
  try {
    const records: LastPruned[] = JSON.parse(readRegularTextFile(`${busPath}/pruned`, MAX_FILE_BYTES));
    const isValid = records.length <= MAX_TOPICS + 1 && records.every(({ byNumber, byTime, time }) => {
      return [byNumber, byTime].every((name) => typeof name === "string" && isEventName(name)) && Number.isFinite(time);
    });
    return isValid ? records : [];
  } catch (error) {
    if (isOutOfDescriptors(error)) throw error;
    return [];
  }
}

function findTopic({ isMerged, byNumber }: LastPruned): string | undefined {
  return isMerged ? undefined : parseNameTopic(byNumber);
}

/** Returns the names in the file. */
export function readPrunedNames(busPath: string): PrunedName[] {
  return readRecords(busPath).flatMap((record) => {
    return [...new Set([record.byNumber, record.byTime])].map((name) => ({ name, topic: findTopic(record) }));
  });
}

/** Creates a record from the removal with the highest sequence number and the one with the latest `ctime`. */
function createRecord(removals: readonly Removal[], isMerged: boolean): LastPruned {
  const byNumber = removals.reduce((a, b) => b.seq > a.seq ? b : a);
  const byTime = removals.reduce((a, b) => (b.time - a.time || b.seq - a.seq) > 0 ? b : a);
  return { isMerged, byNumber: byNumber.name, byTime: byTime.name, time: byTime.time };
}

/**
 * Records removals, and resolves when that would survive a power cut.
 *
 * @param findSeq returns the sequence number of a previously removed event, if the index has it
 */
export async function recordPruned(
  busPath: string,
  removals: readonly Removal[],
  findSeq: (name: string) => number | undefined,
): Promise<void> {
  const records = new Map(readRecords(busPath).map((record) => [findTopic(record), record]));
  const takeRecord = (topic: string | undefined): Removal[] => {
    const old = records.get(topic);
    if (old === undefined) return [];
    records.delete(topic);
    const byNumber = { name: old.byNumber, seq: findSeq(old.byNumber) ?? 0, time: 0 };
    // A time in the future would hide all later removals.
    if (old.time > Date.now()) return [byNumber];
    return [byNumber, { name: old.byTime, seq: findSeq(old.byTime) ?? 0, time: old.time }];
  };
  for (const [topic, topicRemovals] of Map.groupBy(removals, ({ name }) => parseNameTopic(name))) {
    records.set(topic, createRecord([...topicRemovals, ...takeRecord(topic)], false));
  }
  const oldestTopics = [...records.keys()].filter((topic) => topic !== undefined).slice(0, -MAX_TOPICS);
  if (oldestTopics.length > 0) {
    records.set(undefined, createRecord([undefined, ...oldestTopics].flatMap(takeRecord), true));
  }
  ensureSubdirectory(busPath, "tmp");
  const temporary = generateTemporaryPath(`${busPath}/tmp/pruned`);
  try {
    const text = `${JSON.stringify([...records.values()])}\n`;
    using file = createFile(temporary, text, inheritPermissions(Deno.statSync(busPath), "file"));
    await file.sync();
    Deno.renameSync(temporary, `${busPath}/pruned`);
  } catch (error) {
    removeQuietly(temporary);
    throw error;
  }
  await syncPath(busPath);
}
