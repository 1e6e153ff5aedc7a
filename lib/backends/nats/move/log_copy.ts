/**
 * Copies the log of the old bus: its events to the stream, the retained ones to their side stream, and its numbers,
 * ids, tombstones and epochs to the archive.
 *
 * @module
 */
import { runToEnd } from "../../../platform/async/steps.ts";
import { DATABASE_ID_FORMAT } from "../../store/database_id.ts";
import type { EventTable, Row } from "../../store/event_table.ts";
import { findLatest } from "../../store/table_topics.ts";
import { parseEventId } from "../event_id.ts";
import { ORIGINAL_HEADER, TIME_HEADER } from "../headers.ts";
import type { NatsPublisher } from "../publisher.ts";
import type { NatsRetainedEvents } from "../retained_events.ts";
import type { Stream } from "../stream/stream.ts";
import { createRandomName, topicToSubject } from "../subject.ts";
import type { ArchivedRow, MoveArchive, PageSummary } from "./archive.ts";
import type { MovedEvent, PlannedRow } from "./events.ts";
import type { LedgerCopy } from "./ledger_copy.ts";
import type { MoveEnd } from "./mark.ts";

/** The start of the name of a move's producer, which is in the message id of each moved event. */
export const MOVE_PRODUCER_PREFIX = "ollie-move-";

const SELECT_EPOCH_ENDS = "SELECT id, ifnull(lead(first) OVER (ORDER BY first) - 1, ?) FROM epochs";

/** The parts of the new bus that receive the log. */
export interface LogDestination {
  readonly stream: Stream;
  readonly publisher: NatsPublisher;
  readonly retained: NatsRetainedEvents;
  readonly archive: MoveArchive;
}

/** The progress of the copy in one topic. Keys are those of the old table. */
interface TopicProgress {
  /** The topic's latest event, as the old bus reports it. */
  readonly newest: Pick<Row, "seq" | "key">;
  /** The key of the latest event among the copied ones. */
  latestKey: string;
  /** The sequences in the stream of `newest`, and of the last copied event. */
  newestSequence: number;
  lastSequence: number;
}

/** One attempt to copy a log. Its methods throw the errors of NATS. */
export class LogCopy {
  readonly #table: EventTable;
  readonly #destination: LogDestination;
  readonly #ledger: LedgerCopy;
  readonly #producerId = MOVE_PRODUCER_PREFIX + createRandomName();
  readonly #head: ReturnType<EventTable["head"]>;
  readonly #topics = new Map<number, TopicProgress>();
  /** The numbers of the newest retained events of the topics. */
  readonly #retainedSeqs: ReadonlySet<number>;
  readonly #pages: PageSummary[] = [];
  #lastTombstone = 0;
  #lastSequence: number;

  /** @param after the last sequence of the stream */
  constructor(table: EventTable, destination: LogDestination, ledger: LedgerCopy, after: number) {
    this.#table = table;
    this.#destination = destination;
    this.#ledger = ledger;
    this.#head = table.head();
    this.#lastSequence = after;
    for (const { topicId, seq, key } of runToEnd(findLatest(table, [">"], this.#head.seq))) {
      this.#topics.set(topicId, { newest: { seq, key }, latestKey: "", newestSequence: 0, lastSequence: 0 });
    }
    this.#retainedSeqs = new Set(runToEnd(findLatest(table, [">"], this.#head.seq, "retained")).map(({ seq }) => seq));
  }

  /** Copies the next rows. Returns the sequence of each one's message, if it has one. */
  async copyPage(page: readonly PlannedRow[]): Promise<(number | undefined)[]> {
    const ids = await Promise.all(page.map(({ row, event }) => event && this.#publish(row, event)));
    const sequences = ids.map((id) => id === undefined ? undefined : parseEventId(id).sequence);
    const after = this.#lastSequence;
    const rows = page.map((planned, at) => this.#toArchivedRow(planned, sequences[at])).filter((row) =>
      row !== undefined
    );
    if (rows.length > 0) {
      const keys = rows.map(([, , id]) => DATABASE_ID_FORMAT.toKey(id)).sort();
      const [lastSeq] = rows[rows.length - 1];
      await this.#destination.archive.write(`page-${this.#pages.length}`, rows);
      this.#pages.push({ lastSeq, after, last: this.#lastSequence, minKey: keys[0], maxKey: keys[keys.length - 1] });
    }
    return sequences;
  }

  /** Publishes an event with its own time. The message id of a producer has no time that would replace that. */
  async #publish({ seq, id: oldId }: Row, event: MovedEvent): Promise<string> {
    const { stream, publisher } = this.#destination;
    const { time, topic, payload, headers, via } = event;
    const options = { headers, via, producer: { id: this.#producerId, sequence: seq, oldest: seq }, isChained: true };
    const subject = topicToSubject(stream.prefix, topic);
    const { id } = await publisher.publish(subject, payload, options, [[TIME_HEADER, time]]);
    this.#ledger.rename(oldId, id);
    if (this.#retainedSeqs.has(seq)) await this.#retain(id, event);
    return id;
  }

  async #retain(id: string, { time, topic, payload, headers, via }: MovedEvent): Promise<void> {
    const { retained } = this.#destination;
    const [{ publisher }, { subject }] = await Promise.all([
      retained.sideStream.open(true),
      retained.locateCopy(topic),
    ]);
    await publisher.publish(subject, payload, { headers, via }, [[ORIGINAL_HEADER, `${id} ${time}`]]);
  }

  #toArchivedRow({ row, isGap }: PlannedRow, sequence: number | undefined): ArchivedRow | undefined {
    const { seq, id, topic = null } = row;
    const late = this.#trackTopic(row, sequence) ? 0 : 1;
    const previous = this.#lastSequence;
    this.#lastSequence = sequence ?? previous;
    if (!isGap) return sequence === undefined ? undefined : [seq, sequence, id, topic, 0, late];
    this.#lastTombstone = seq;
    // An event that stays behind counts as removed after all others, so each subscriber before it gets a gap.
    return [seq, previous, id, topic, row.removed || this.#head.seq + 1, late];
  }

  /** Records a row of a topic, and returns whether it became the topic's latest event when it arrived. */
  #trackTopic({ seq, key, topicId }: Row, sequence: number | undefined): boolean {
    const topic = this.#topics.get(topicId);
    if (topic === undefined) return true;
    const { newest } = topic;
    topic.lastSequence = sequence ?? topic.lastSequence;
    if (seq === newest.seq) topic.newestSequence = topic.lastSequence;
    // An event that is dated after the newest one was dated in the future, and counts only until the next one.
    const isLatest = key > topic.latestKey || topic.latestKey > newest.key;
    if (isLatest) topic.latestKey = key;
    return seq > newest.seq ? sequence === undefined && isLatest : isLatest;
  }

  /** Completes the archive of the log, and returns its part of the mark. */
  async finish(): Promise<Pick<MoveEnd, "last" | "maxKey" | "hasLateEvents">> {
    const { archive } = this.#destination;
    const newest = this.#topics.values().filter((topic) => topic.newestSequence !== topic.lastSequence)
      .map(({ lastSequence, newestSequence }) => [lastSequence, newestSequence] as const).toArray();
    await archive.write("newest", newest);
    await archive.write("epochs", this.#table.database.allArrays<[string, number]>(SELECT_EPOCH_ENDS, this.#head.seq));
    await archive.write("index", { head: this.#head, lastTombstone: this.#lastTombstone, pages: this.#pages });
    const maxKey = this.#pages.map(({ maxKey }) => maxKey).sort().at(-1) ?? "";
    return { last: this.#lastSequence, maxKey, hasLateEvents: newest.length > 0 };
  }
}
