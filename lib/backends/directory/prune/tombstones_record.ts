/**
 * The record of removed events as a file has it. It stays small: names are packed, and of the earliest only the last
 * two of each topic are kept.
 *
 * @module
 */
import { sortNames, topicOfName } from "../names/name.ts";
import { parseShortJson } from "../../../internal/text/json.ts";
import { packNames, unpackNames } from "../names/pack.ts";
import { lastOf } from "../names/lists.ts";

/** The formats of the text. Earlier releases read only the first one, which is used as long as it suffices. */
const FORMAT = "ollie pruned 1";
const PACKED_FORMAT = "ollie pruned 2";

/** Maximum number of names that are not packed, names in a pack, and maximum number of packs. */
const MAX_NAMES = 2000;
const PACK = 1000;
const MAX_PACKS = 48;

/**
 * Maximum number of names in a list of the file. Earlier releases wrote up to 10,000. Another user may have written
 * more.
 */
const MAX_LISTED = 20_000;

/** Maximum number of topics whose last two events are recorded. */
const MAX_TOPICS = 10_000;

/**
 * Maximum characters of all packs, and those of all topics. Ordinary names fit. Without this limit, random topics of
 * 190 characters made the record 17 MB long, and a server wrote all of it at each prune.
 */
const MAX_CHARACTERS = 1_500_000;

/** The names of some removed events. */
export interface NamePack {
  /** The last of them in the order of events. */
  readonly last: string;
  /** All of them in that order, as text from {@linkcode packNames}. */
  readonly names: string;
}

/** The removed events of a topic that are not recorded by name. */
export interface ThinnedTopic {
  readonly topic: string;
  /** The last of them. */
  readonly last: string;
  /** The one before it; `undefined` if there is none. */
  readonly before?: string;
}

/** An event that was removed after a later one. Prune had kept it as the last of its topic, or it had arrived late. */
export interface Superseded {
  readonly name: string;
  /** When its removal was announced: ISO 8601, UTC. */
  readonly at: string;
}

/** The tombstones as they are stored. */
export interface TombstonesRecord {
  readonly format: typeof FORMAT | typeof PACKED_FORMAT;
  /** Events that were announced: they are about to be removed, or have been. */
  readonly going: readonly string[];
  /** When they were announced: ISO 8601, UTC. */
  readonly announced?: string;
  /** The events that were removed last, in order of removal. */
  readonly gone: readonly string[];
  /** The events that were removed before, in order of removal. */
  readonly packs?: readonly NamePack[];
  /** The topics of the events that were removed before those. */
  readonly topics?: readonly ThinnedTopic[];
  /**
   * Up to this event, the record may lack a removed event if a later one has the same topic. Only earlier releases
   * add this member.
   */
  readonly thinned?: string;
  /** Any event up to this one may have been removed. */
  readonly until?: string;
  /** The last events that were removed after later ones, in order of removal. */
  readonly superseded?: readonly Superseded[];
}

/** A text is not a record of tombstones. */
export class TombstonesError extends Error {
  /** `"TombstonesError"`. */
  override name = "TombstonesError";
}

/** The record where no event has been removed. */
export const EMPTY_RECORD: TombstonesRecord = { format: FORMAT, going: [], gone: [] };

/**
 * Parses a record.
 *
 * @param text JSON
 * @throws {TombstonesError} If the text has another format.
 */
export function parseRecord(text: string): TombstonesRecord {
  let record: Partial<TombstonesRecord> | null = null;
  try {
    // The text is checked below.
    record = parseShortJson(text) as Partial<TombstonesRecord> | null;
  } catch {
    // Text that is not JSON has no format, either.
  }
  if (record?.format !== FORMAT && record?.format !== PACKED_FORMAT) {
    throw new TombstonesError(`it does not begin with "${FORMAT}"`);
  }
  const { going, gone, packs = [], topics = [], thinned, until, announced, superseded = [] } = record;
  const isName = (name: unknown) => typeof name === "string";
  if (![going, gone].every((names) => isListOf(names, isName))) throw new TombstonesError("it lacks names");
  if (!isListOf(packs, isPack, MAX_PACKS) || !isListOf(topics, isThinnedTopic) || !isListOf(superseded, isSuperseded)) {
    throw new TombstonesError("it lacks packed names");
  }
  if (![thinned, until, announced].every((name) => name === undefined || isName(name))) {
    throw new TombstonesError("it lacks a name");
  }
  // The checks above have established the type.
  return record as TombstonesRecord;
}

function isListOf(list: unknown, isOne: (value: unknown) => boolean, maxLength = MAX_LISTED): boolean {
  return Array.isArray(list) && list.length <= maxLength && list.every(isOne);
}

function isPack(value: unknown): value is NamePack {
  const { last, names } = (value ?? {}) as Partial<NamePack>;
  return typeof last === "string" && typeof names === "string";
}

function isThinnedTopic(value: unknown): value is ThinnedTopic {
  const { topic, last, before = "" } = (value ?? {}) as Partial<ThinnedTopic>;
  return [topic, last, before].every((text) => typeof text === "string");
}

function isSuperseded(value: unknown): value is Superseded {
  const { name, at } = (value ?? {}) as Partial<Superseded>;
  return typeof name === "string" && typeof at === "string";
}

/** Returns the last event of a pack or topic. */
export function lastIn({ last }: NamePack | ThinnedTopic): string {
  return last;
}

/** Returns the names in a pack. */
export function namesIn({ names }: NamePack): string[] {
  return unpackNames(names, PACK);
}

/** Returns a record with packed names, if it has too many. */
export function thinned(record: TombstonesRecord): TombstonesRecord {
  const { gone } = record;
  if (gone.length < MAX_NAMES + PACK) return record;
  const packs = [...record.packs ?? []];
  let at = 0;
  for (; gone.length - at >= MAX_NAMES + PACK; at += PACK) {
    const names = sortNames(gone.slice(at, at + PACK));
    packs.push({ last: names[names.length - 1], names: packNames(names) });
  }
  const dropped = packs.splice(0, countExcess(packs.map(({ names }) => names.length), MAX_PACKS));
  return withoutPacks({ ...record, format: PACKED_FORMAT, gone: gone.slice(at), packs }, dropped);
}

/** Reduces some packs to the last event of each topic, and drops the earliest topics if there are too many. */
function withoutPacks(record: TombstonesRecord, dropped: readonly NamePack[]): TombstonesRecord {
  if (dropped.length === 0) return record;
  const topics = new Map((record.topics ?? []).map((known) => [known.topic, known]));
  for (const name of dropped.flatMap(namesIn)) {
    const topic = topicOfName(name);
    const known = topics.get(topic);
    const last = lastOf([known?.last, name]) ?? name;
    const before = known === undefined ? undefined : lastOf([known.before, last === name ? known.last : name]);
    topics.set(topic, { topic, last, ...before === undefined ? {} : { before } });
  }
  const lasts = sortNames([...topics.values()].map(lastIn));
  // A topic is recorded with two names.
  const early = lasts.slice(0, countExcess(lasts.map((name) => 3 * name.length), MAX_TOPICS));
  for (const name of early) topics.delete(topicOfName(name));
  const until = lastOf([record.until, ...early]);
  return { ...record, topics: [...topics.values()], ...until === undefined ? {} : { until } };
}

/** Counts the first texts that must go, so that the others are not too many and not too long. */
function countExcess(lengths: readonly number[], maxCount: number): number {
  let excess = lengths.length;
  for (let characters = 0; excess > 0 && lengths.length - excess < maxCount; excess--) {
    characters += lengths[excess - 1];
    if (characters > MAX_CHARACTERS) break;
  }
  return excess;
}
