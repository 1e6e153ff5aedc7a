/**
 * The mark of a move, in the metadata of its stream. Each answer with the state of the stream has it, so each process
 * learns whether it may use the bus.
 *
 * @module
 */
import { BusError } from "../../../platform/errors/bus_error.ts";
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { findHeaderValue, type HeaderLine, MESSAGE_ID_HEADER } from "../headers.ts";
import type { StreamConfig, StreamInfo } from "../library.ts";
import { createRandomName, subjectsOverlap } from "../subject.ts";

/** The start of a key of the metadata. The prefix of the bus follows, since several buses may share a stream. */
const KEY_PREFIX = "ollie.move.";

/**
 * Time for which a process relies on an answer without a mark, in milliseconds. A move that marks an existing stream
 * waits as long, and then checks that the bus is still unused.
 */
export const UNMARKED_LEASE_MS = 1000;

/** Matches the message id of a moved event, with the identity of its bus. */
const MOVED_MESSAGE_ID_PATTERN = /^producer:ollie-move-([0-9a-f]{32})-/;

/** The mark of a move. */
export interface MoveMark {
  /** The identity of the old bus, which the new one keeps. */
  readonly identity: string;
  /** Whether the stream's `max_bytes` is only the move's test for free space. */
  readonly hasReservation?: boolean;
  /** The result; `undefined` until the move has finished. */
  readonly end?: MoveEnd;
}

/** The result of a move. */
export interface MoveEnd {
  /** When the move finished, in milliseconds since 1970. */
  readonly finishedAt: number;
  /** The sequence of the last moved event, and when NATS stored it, in the form of `formatTime`. */
  readonly last: number;
  readonly lastStoredAt: string;
  /** The highest key of a moved event. */
  readonly maxKey: string;
  /** Whether the newest event of some topic is not its last one. */
  readonly hasLateEvents: boolean;
  /** Until when the keys and the producers of the old bus count, in milliseconds since 1970. */
  readonly ledgerUntil: number;
  /** The counters at the end. Any use of the bus raises one. If some fall and none rises, the server has lost data. */
  readonly counters: MoveCounters;
}

/** The last sequence of each stream of a bus, the messages that all have removed, its groups, and their deliveries. */
export const COUNTER_NAMES = [
  "events",
  "work",
  "later",
  "retained",
  "moved",
  "removals",
  "groups",
  "deliveries",
] as const;

/** The counters of a bus. */
export type MoveCounters = Readonly<Record<typeof COUNTER_NAMES[number], number>>;

/** The error for a bus that a move has claimed. */
export class ClaimedBusError extends BusError {
  constructor(address: string, reason: string) {
    super("conflict", `cannot use ${address}: ${reason}`);
  }
}

/** Returns the id of the producer as which one attempt of a move publishes the events of a bus. */
export function generateMoveProducerId(identity: string): string {
  return `ollie-move-${identity}-${createRandomName()}`;
}

/** Returns the identity of the bus from which a move has copied a message; `undefined` for any other message. */
export function findMovedIdentity(lines: readonly HeaderLine[]): string | undefined {
  return MOVED_MESSAGE_ID_PATTERN.exec(findHeaderValue(lines, MESSAGE_ID_HEADER) ?? "")?.[1];
}

/** Returns the mark of a bus; `undefined` if no bus has moved there. */
export function readMark({ metadata }: StreamConfig, prefix: string): MoveMark | undefined {
  const text = metadata?.[KEY_PREFIX + prefix];
  return text === undefined ? undefined : tryOrUndefined(() => JSON.parse(text));
}

/** Returns the metadata of a stream with another mark for a bus, or without one. */
export function replaceMark(
  metadata: StreamConfig["metadata"],
  prefix: string,
  mark: MoveMark | undefined,
): Record<string, string> {
  const { [KEY_PREFIX + prefix]: _, ...others } = metadata ?? {};
  return mark === undefined ? others : { ...others, [KEY_PREFIX + prefix]: JSON.stringify(mark) };
}

/**
 * Checks that each move to the subjects of a bus is complete.
 *
 * @throws {ClaimedBusError} If one has not finished, or the stream has lost its last events.
 */
export function checkMovesComplete({ config, state }: StreamInfo, prefix: string, address: string): void {
  for (const key of Object.keys(config.metadata ?? {})) {
    const movedPrefix = key.slice(KEY_PREFIX.length);
    if (!key.startsWith(KEY_PREFIX) || !subjectsOverlap(`${movedPrefix}.>`, `${prefix}.>`)) continue;
    const end = readMark(config, movedPrefix)?.end;
    if (end === undefined) {
      throw new ClaimedBusError(address, "a move to it has not finished; wait for ollie move, or run that again");
    }
    if (state.last_seq < end.last) {
      throw new ClaimedBusError(address, "it has lost moved events, as by a power cut; run the same ollie move again");
    }
  }
}

/** Returns the error for a process that has opened a bus before a move to it. It lacks the old keys and positions. */
export function createRestartError(address: string): ClaimedBusError {
  return new ClaimedBusError(address, "a bus has moved there since this process opened it; restart this process");
}
