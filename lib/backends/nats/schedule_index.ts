/**
 * Lists the schedules of a bus on NATS. The server cannot search messages by a header, such as the author. So this
 * process reads each schedule once, and remembers it without its payload.
 *
 * The sequence of the stream shows which schedules are new. Nothing shows which have ended. So once the stream has
 * removed a message, a listing asks the server whether the schedules that it returns still exist.
 *
 * @module
 */
import { type DelayedEvent, type DelayedQuery, matchesDelayedQuery } from "../../core/bus/delayed.ts";
import type { Recurrence } from "../../core/bus/publish/recurrence.ts";
import { FairSingleFlight } from "../../platform/async/single_flight.ts";
import type { StoredMsg } from "./library.ts";
import { FETCHABLE_SHARE } from "./stream/remote.ts";
import type { Stream } from "./stream/stream.ts";

/** Number of ended schedules that the index may always hold. Beyond that, it holds as many as the stream has. */
const MIN_STALE_ENTRIES = 1000;

/** Number of parts of a stream that are read at the same time, where its subjects cannot be listed. */
const PARALLEL_SEARCHES = 32;

/** A stored schedule. A recurring one has no time, since the server does not store when it is due next. */
export type Schedule =
  & Pick<DelayedEvent, "id" | "topic" | "key" | "author" | "size">
  & { readonly sequence: number }
  & ({ readonly time: string } | Recurrence);

/** The schedules in one stream. */
export class ScheduleIndex {
  readonly #subjectFilter: string;
  readonly #parse: (message: StoredMsg) => Schedule | undefined;
  readonly #updates = new FairSingleFlight();
  /** The schedules by their subjects. Some may have ended. */
  readonly #schedules = new Map<string, Schedule>();
  /** Number of messages that the stream had removed at the last update. */
  #removedCount = 0;
  /** The schedules that are known to have existed since that number was reached. */
  #confirmed = new WeakSet<Schedule>();
  /** The last message that has been read. A stream that was created again has other sequences. */
  #readUpTo: { readonly created: string; readonly sequence: number } | undefined;

  /**
   * @param subjectFilter matches the schedules of the bus
   * @param parse returns `undefined` for a message that is not such a schedule
   */
  constructor(subjectFilter: string, parse: (message: StoredMsg) => Schedule | undefined) {
    this.#subjectFilter = subjectFilter;
    this.#parse = parse;
  }

  /** Lists all schedules, in any order. Concurrent callers share one listing. */
  listAll(stream: Stream): Promise<readonly Schedule[]> {
    return this.#updates.runShared("all", async () => {
      await this.#update(stream, "all");
      return [...this.#schedules.values()];
    });
  }

  /**
   * Lists the schedules of one author or topic, in any order. Of the others, it reads only those that are new.
   *
   * @param subjectFilter matches the schedules of the query's topic
   */
  async listMatching(stream: Stream, query: DelayedQuery, subjectFilter: string): Promise<readonly Schedule[]> {
    // A command that lists one topic must not fill the index for that.
    if (query.topic !== undefined && this.#readUpTo === undefined && !stream.isRemote) {
      const reads = (await listSubjects(stream, subjectFilter)).map((last_by_subj) =>
        this.#read(stream, { last_by_subj })
      );
      return (await Promise.all(reads)).flatMap((entry) =>
        entry && matchesDelayedQuery(entry[1], query) ? entry[1] : []
      );
    }
    await this.#updates.runShared("new", () => this.#update(stream, "new"));
    const checks: Promise<Schedule | undefined>[] = [];
    for (const [subject, known] of this.#schedules) {
      if (matchesDelayedQuery(known, query)) checks.push(this.#confirm(stream, subject, known));
    }
    return (await Promise.all(checks)).flatMap((schedule) =>
      schedule && matchesDelayedQuery(schedule, query) ? schedule : []
    );
  }

  /** Reads a schedule again if it may have ended, and forgets it if it has. */
  async #confirm(stream: Stream, subject: string, known: Schedule): Promise<Schedule | undefined> {
    const confirmed = this.#confirmed;
    if (confirmed.has(known)) return known;
    const [, current] = await this.#read(stream, { last_by_subj: subject }) ?? [];
    if (current !== undefined) confirmed.add(known);
    // An update may have found a new schedule with the same key meanwhile.
    if (current === undefined && this.#schedules.get(subject) === known) this.#schedules.delete(subject);
    return current;
  }

  /** Reads the new schedules. With `all`, it also forgets all that have ended. */
  async #update(stream: Stream, scope: "new" | "all"): Promise<void> {
    const { created, state: { first_seq: first, last_seq: sequence, messages, bytes } } = await stream.fetchInfo();
    const newCount = this.#readUpTo?.created === created ? sequence - this.#readUpTo.sequence : Infinity;
    if (sequence - messages !== this.#removedCount) this.#confirmed = new WeakSet();
    this.#removedCount = sequence - messages;
    const canCatchUp = newCount >= 0 && newCount <= messages;
    if (canCatchUp) {
      await this.#add(stream, Array.from({ length: newCount }, (_, at) => ({ seq: sequence - newCount + at + 1 })));
    } else {
      this.#readUpTo = undefined;
      this.#schedules.clear();
    }
    if (scope === "all" || !canCatchUp || this.#schedules.size > 2 * messages + MIN_STALE_ENTRIES) {
      // The subjects come in one message, which must not close the link of a leaf node. They count among the bytes.
      if (stream.isRemote && bytes > FETCHABLE_SHARE * stream.connection.maxPayload) {
        await this.#readAll(stream, first, sequence);
      } else {
        await this.#compareSubjects(stream);
      }
    }
    this.#readUpTo = { created, sequence };
  }

  /** Makes the index agree with the subjects of the stream, which the server lists without reading the messages. */
  async #compareSubjects(stream: Stream): Promise<void> {
    const subjects = new Set(await listSubjects(stream, this.#subjectFilter));
    for (const subject of this.#schedules.keys()) if (!subjects.delete(subject)) this.#schedules.delete(subject);
    await this.#add(stream, [...subjects].map((subject) => ({ last_by_subj: subject })));
  }

  /** Replaces the index by the schedules in a range of sequences. Most sequences may be unused, so it searches. */
  async #readAll(stream: Stream, first: number, last: number): Promise<void> {
    const ended = new Set(this.#schedules.keys());
    const length = Math.ceil((last - first + 1) / PARALLEL_SEARCHES);
    const search = async (start: number) => {
      for (let seq = start; seq < start + length;) {
        const query = { seq, next_by_subj: this.#subjectFilter };
        const message = await stream.fetchMessage(query);
        if (message === null) return;
        const schedule = this.#parse(message);
        if (schedule !== undefined) this.#schedules.set(message.subject, schedule);
        ended.delete(message.subject);
        seq = message.seq + 1;
      }
    };
    await Promise.all(Array.from({ length: PARALLEL_SEARCHES }, (_, at) => search(first + at * length)));
    for (const subject of ended) this.#schedules.delete(subject);
  }

  async #add(stream: Stream, queries: readonly MessageQuery[]): Promise<void> {
    const entries = await Promise.all(queries.map((query) => this.#read(stream, query)));
    for (const entry of entries) if (entry !== undefined) this.#schedules.set(...entry);
  }

  async #read(stream: Stream, query: MessageQuery): Promise<[subject: string, Schedule] | undefined> {
    const message = await stream.withReadSlot(() => stream.fetchMessage(query));
    if (message === null) return undefined;
    const schedule = this.#parse(message);
    return schedule && [message.subject, schedule];
  }
}

/** Lists the subjects of a stream that match a filter. The server reads no message for that. */
export async function listSubjects(stream: Stream, filter: string): Promise<string[]> {
  const { state } = await stream.request(() => stream.manager.streams.info(stream.name, { subjects_filter: filter }));
  return Object.keys(state.subjects ?? {});
}

type MessageQuery = { seq: number } | { last_by_subj: string };
