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
  writeFileAtomically,
} from "../../../platform/files/writer.ts";
import { isOutOfDescriptors, tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { redactErasedId } from "../../store/erased_topics.ts";
import { isEventName, parseNameTopic } from "../../store/event_name.ts";
import type { EventTable } from "../../store/event_table.ts";
import { ensureSubdirectory, statForUsers } from "../layout.ts";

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

/** Returns the text of the file; an empty one if it cannot be read. */
export function readPrunedFile(busPath: string): string {
  try {
    return readRegularTextFile(`${busPath}/pruned`, MAX_FILE_BYTES);
  } catch (error) {
    if (isOutOfDescriptors(error)) throw error;
    return "";
  }
}

/** Parses the file. Returns no record if another program has written it. */
function parseRecords(text: string): LastPruned[] {
  if (text === "") return [];
  return tryOrUndefined(() => {
    const records: LastPruned[] = JSON.parse(text);
    const isValid = records.length <= MAX_TOPICS + 1 && records.every(({ byNumber, byTime, time }) => {
      return [byNumber, byTime].every((name) => typeof name === "string" && isEventName(name)) && Number.isFinite(time);
    });
    return isValid ? records : undefined;
  }) ?? [];
}

function findTopic({ isMerged, byNumber }: LastPruned): string | undefined {
  return isMerged ? undefined : parseNameTopic(byNumber);
}

/** Returns the names in the text of the file. */
export function parsePrunedNames(text: string): PrunedName[] {
  return parseRecords(text).flatMap((record) => {
    return [...new Set([record.byNumber, record.byTime])].map((name) => ({ name, topic: findTopic(record) }));
  });
}

/** Creates a record from the removal with the highest sequence number and the one with the latest `ctime`. */
function createRecord(removals: readonly Removal[], isMerged: boolean): LastPruned {
  const byNumber = removals.reduce((a, b) => b.seq > a.seq ? b : a);
  const byTime = removals.reduce((a, b) => (b.time - a.time || b.seq - a.seq) > 0 ? b : a);
  return { isMerged, byNumber: byNumber.name, byTime: byTime.name, time: byTime.time };
}

/** Returns the removals that a record stands for. */
function listRemovals(record: LastPruned, index: EventTable | undefined): Removal[] {
  const byNumber = { name: record.byNumber, seq: index?.findSeq(record.byNumber) ?? 0, time: 0 };
  // A time in the future would hide all later removals.
  if (record.time > Date.now()) return [byNumber];
  const seq = record.byTime === record.byNumber ? byNumber.seq : index?.findSeq(record.byTime) ?? 0;
  return [byNumber, { name: record.byTime, seq, time: record.time }];
}

/** Returns the records after some removals. */
function mergeRecords(before: readonly LastPruned[], removals: readonly Removal[], index?: EventTable): LastPruned[] {
  const records = new Map(before.map((record) => [findTopic(record), record]));
  const takeRecord = (topic: string | undefined): Removal[] => {
    const old = records.get(topic);
    records.delete(topic);
    return old === undefined ? [] : listRemovals(old, index);
  };
  for (const [topic, topicRemovals] of Map.groupBy(removals, ({ name }) => parseNameTopic(name))) {
    records.set(topic, createRecord([...topicRemovals, ...takeRecord(topic)], false));
  }
  const oldestTopics = [...records.keys()].filter((topic) => topic !== undefined).slice(0, -MAX_TOPICS);
  if (oldestTopics.length > 0) {
    records.set(undefined, createRecord([undefined, ...oldestTopics].flatMap(takeRecord), true));
  }
  return [...records.values()];
}

/**
 * Records removals, and resolves when that would survive a power cut.
 *
 * @param index has the sequence numbers of the removals, and perhaps those of earlier ones
 */
export async function recordPruned(busPath: string, removals: readonly Removal[], index: EventTable): Promise<void> {
  const before = parseRecords(readPrunedFile(busPath));
  // Outside a transaction, each query would lock the index.
  const records = index.database.withSnapshot(() => mergeRecords(before, removals, index));
  ensureSubdirectory(busPath, "tmp");
  const temporary = generateTemporaryPath(`${busPath}/tmp/pruned`);
  try {
    const text = `${JSON.stringify(records)}\n`;
    using file = createFile(temporary, text, inheritPermissions(statForUsers(busPath), "file"));
    await file.sync();
    Deno.renameSync(temporary, `${busPath}/pruned`);
  } catch (error) {
    removeQuietly(temporary);
    throw error;
  }
  await syncPath(busPath);
}

/** Takes the ids of erased topics out of the file. It blocks while it syncs. */
export function redactPrunedFile(busPath: string, isErased: (topic: string) => boolean, index?: EventTable): void {
  const redact = (name: string) => redactErasedId(name, isErased);
  const text = readPrunedFile(busPath);
  const { erased = [], others = [] } = Object.groupBy(
    parseRecords(text),
    ({ isMerged, byNumber }) => isMerged || redact(byNumber) === byNumber ? "others" : "erased",
  );
  // Several topics may get the same name, and then share a record.
  const removals = erased.flatMap((record) => listRemovals(record, index)).map((it) => ({
    ...it,
    name: redact(it.name),
  }));
  const kept = others.map((record) => ({
    ...record,
    byNumber: redact(record.byNumber),
    byTime: redact(record.byTime),
  }));
  const redacted = `${JSON.stringify(mergeRecords(kept, removals, index))}\n`;
  if (text === "" || redacted === text) return;
  writeFileAtomically(`${busPath}/pruned`, redacted, inheritPermissions(statForUsers(busPath), "file"), "replace")
    .close();
}
