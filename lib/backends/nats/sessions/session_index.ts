/**
 * The heads of all records of sessions, as one server follows them. NATS cannot search its messages, so a server finds
 * due wills, expired sessions and takeovers here. An entry may be outdated: a change must name its revision.
 *
 * NATS does not report a removed message. So a session ends as a tombstone, which stays until each server has read it.
 *
 * @module
 */
import { SingleFlight } from "../../../platform/async/single_flight.ts";
import { realTime } from "../../../platform/time/clock.ts";
import { StreamReplay } from "../stream/replay.ts";
import {
  type ListedRecord,
  parseListedRecord,
  type RecordHead,
  type RecordKey,
  type SessionRecords,
} from "./session_records.ts";

/** Time for which a record stays although no session needs it, in milliseconds. */
export const TOMBSTONE_MS = 60_000;

/** A record, and when this server has learned of it, as `realTime.now()`. */
export interface IndexEntry extends ListedRecord {
  readonly seenAt: number;
}

/** The index of one server. */
export class SessionIndex implements Disposable {
  readonly #records: SessionRecords;
  readonly #entries = new Map<RecordKey, IndexEntry>();
  /** The number of sessions that outlast their connections, by user, and of those that name a share, by its tag. */
  readonly #userCounts = new Map<string, number>();
  readonly #shareCounts = new Map<string, number>();
  readonly #updates = new SingleFlight();
  readonly #closed = new AbortController();
  #replay: StreamReplay | undefined;
  /** The stream and the sequence that the last update has reached, and when it began. */
  #reached = { streamId: "", sequence: 0, at: -Infinity };

  constructor(records: SessionRecords) {
    this.#records = records;
  }

  get entries(): ReadonlyMap<RecordKey, IndexEntry> {
    return this.#entries;
  }

  countSessions(user: string): number {
    return this.#userCounts.get(user) ?? 0;
  }

  isShareNamed(tag: string): boolean {
    return this.#shareCounts.has(tag);
  }

  /** Reads the records that have been written before this call. It waits while NATS is unreachable. */
  update(): Promise<void> {
    return this.#updates.runShared("", () =>
      this.#readChanges().catch((error) => {
        this.#replay?.close();
        this.#replay = undefined;
        throw error;
      }));
  }

  async #readChanges(): Promise<void> {
    const { stream, filter } = this.#records;
    const { signal } = this.#closed;
    const { last } = await stream.requestWithRetry(() => stream.fetchState(), () => !signal.aborted);
    const at = realTime.now();
    const isStreamNew = stream.id !== this.#reached.streamId || last < this.#reached.sequence;
    const mayMissTombstones = at - this.#reached.at > TOMBSTONE_MS / 2;
    if (this.#replay === undefined || isStreamNew || mayMissTombstones) {
      this.#replay?.close();
      this.#replay = new StreamReplay(stream, [filter], { after: 0 }, { headersOnly: true, startsFull: true, signal });
      for (const key of this.#entries.keys()) this.delete(key);
    } else if (last === this.#reached.sequence) return void (this.#reached.at = at);
    for (let isDone = false; !isDone;) {
      const batch = await this.#replay.read();
      for (const message of batch.messages) this.add(parseListedRecord(message));
      isDone = batch.isLast || batch.last >= last;
    }
    this.#reached = { streamId: stream.id, sequence: last, at };
  }

  /** Adds a record, unless the index has a later revision. */
  add(record: ListedRecord): void {
    if (record.revision <= (this.#entries.get(record.key)?.revision ?? 0)) return;
    this.delete(record.key);
    this.#entries.set(record.key, { ...record, seenAt: realTime.now() });
    this.#count(record.head, 1);
  }

  delete(key: RecordKey): void {
    this.#count(this.#entries.get(key)?.head, -1);
    this.#entries.delete(key);
  }

  #count(head: ListedRecord["head"] | undefined, change: number): void {
    if (!isSession(head)) return;
    if (head.lifetimeMs > 0) addToCount(this.#userCounts, head.user, change);
    for (const tag of head.shares ? head.shares.split(".") : []) addToCount(this.#shareCounts, tag, change);
  }

  [Symbol.dispose](): void {
    this.#closed.abort();
  }
}

/** Whether a head is that of a session. */
export function isSession(head: ListedRecord["head"] | undefined): head is RecordHead {
  return typeof head === "object" && head !== null;
}

function addToCount(counts: Map<string, number>, name: string, change: number): void {
  const count = (counts.get(name) ?? 0) + change;
  if (count === 0) counts.delete(name);
  else counts.set(name, count);
}
