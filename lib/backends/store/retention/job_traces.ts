/**
 * Finds the bytes that the jobs of erased events have left: their output, their results, the reasons of their failures, and the ids of
 * their topics. These are in the tables of the work groups, and in two kinds of events: replies and announcements.
 *
 * @module
 */
import { findExclusiveReplyTopic } from "../../../core/bus/request.ts";
import type { RawEvent } from "../../../core/event/event.ts";
import { decodeTopic, encodeTopic, REPLY_PREFIX } from "../../../core/event/topic.ts";
import { compileFilters } from "../../../core/filter/filter.ts";
import { ANNOUNCEMENT_PREFIX, isAnnouncement } from "../../../core/work/announcements.ts";
import type { Steps } from "../../../platform/async/steps.ts";
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";
import type { Sqlite } from "../../../platform/sqlite/sqlite.ts";
import { redactId, redactTopic } from "../erased_topics.ts";
import { type EventTable, MAX_SEQ, type Row } from "../event_table.ts";
import { searchPage } from "../table_pages.ts";
import { eraseBatchOutput } from "../work/batch_outputs.ts";
import { ALL_ROWS, redactJson, rewriteNames, rewriteRows } from "./erasure.ts";
import { PRUNE_BATCH_SIZE, type Rule } from "./rules.ts";

/**
 * A page of jobs, each with whether it must end before an erasure, and whether it has output, a result or a reason. A running job
 * may print more, and one in a lane needs the id of its topic.
 */
const SELECT_JOBS = `SELECT number, id, topic, replacement, worker NOT NULL OR (lane NOT NULL AND instr(topic, ':')),
    reason != '' OR result NOT NULL OR EXISTS (SELECT 1 FROM attempts WHERE job = jobs.number AND (text != '' OR reason != ''))
  FROM jobs WHERE number > ? ORDER BY number LIMIT ${PRUNE_BATCH_SIZE}`;

const FIND_NEXT_BATCH = "SELECT min(batch) AS number FROM batch_events WHERE batch > ?";

type ListedJob = [
  number: number,
  id: string,
  topic: string,
  replacement: string | null,
  isOpen: number,
  hasTraces: number,
];

/** The traces of the jobs of one erasure. */
export class JobTraces {
  readonly #rules: readonly { readonly isErasure?: boolean; readonly matches: (topic: string) => boolean }[];
  /** The ids of the announcements that are erased. The jobs of these have traces, too. */
  readonly #announcements = new Set<string>();
  /** The topics on which the erased requests have asked for their replies. */
  readonly #replyTopics = new Set<string>();

  constructor(rules: readonly Rule[]) {
    this.#rules = rules.map(({ filters, isErasure }) => ({ isErasure, matches: compileFilters(filters) }));
  }

  /** Whether the first rule that matches a topic erases it. */
  erases(topic: string): boolean {
    return this.#rules.find(({ matches }) => matches(topic))?.isErasure === true;
  }

  /** Records an erased event. Only its header links a request to its reply. */
  addErased(headers: RawEvent["headers"]): void {
    const topic = findExclusiveReplyTopic(headers);
    if (topic !== undefined) this.#replyTopics.add(topic);
  }

  /**
   * Finds the replies to erased requests, and the announcements with an erased id, or with why such a job has failed.
   *
   * @param load returns the event of a row; `undefined` if it is gone
   */
  *findEvents(table: EventTable, load: (row: Row) => RawEvent | undefined): Steps<Row[]> {
    const filters = [`${ANNOUNCEMENT_PREFIX}>`, ...this.#replyTopics.size > 0 ? [`${REPLY_PREFIX}>`] : []];
    const query = { filters, upTo: table.head().seq, removedAfter: MAX_SEQ, limit: PRUNE_BATCH_SIZE };
    const found: Row[] = [];
    for (
      let rows: Row[] = [];
      (rows = yield* searchPage(table, "afterSeq", rows.at(-1)?.seq ?? 0, query)).length > 0;
    ) {
      for (const row of rows) {
        const { id, topic = "" } = row;
        if (this.erases(topic)) continue;
        if (isAnnouncement(topic) && this.#quotesErasedJob(load(row)?.text())) this.#announcements.add(id);
        if (this.#announcements.has(id) || this.#replyTopics.has(topic)) found.push(row);
      }
      yield;
    }
    return found;
  }

  #quotesErasedJob(announcement = ""): boolean {
    // Any publisher can use such a topic.
    const { id, topic, reason } = tryOrUndefined(() => JSON.parse(announcement)) ?? {};
    if (typeof topic !== "string" || !(this.erases(topic) || this.#announcements.has(id))) return false;
    return reason !== undefined || redactTopic(topic) !== topic;
  }

  /**
   * Erases the output, the results, the reasons and the ids of the jobs whose events are gone. Yields the changes, each of which
   * needs its own transaction.
   *
   * @param sql the database of the work groups
   * @throws {Error} At the end, if such a job has yet to end.
   */
  *eraseRecords(sql: Sqlite, isStored: (id: string) => boolean): Generator<() => void> {
    // A removed announcement no longer shows which job it was about.
    const isAffected = (topic: string) => this.erases(topic) || isAnnouncement(topic);
    let openId: string | undefined;
    for (let page: ListedJob[] = []; (page = sql.allArrays(SELECT_JOBS, page.at(-1)?.[0] ?? 0)).length > 0;) {
      const jobs = page.filter(([, id, topic, , isOpen, hasTraces]) =>
        (isOpen || hasTraces || topic.includes(":")) && isAffected(decodeTopic(topic)) && !isStored(id)
      );
      openId ??= jobs.find(([, , , , isOpen]) => isOpen)?.[1];
      yield () => jobs.forEach((job) => clearJob(sql, job));
    }
    for (let batch: number | undefined = 0; (batch = sql.getNumber(FIND_NEXT_BATCH, batch)) !== undefined;) {
      const number = batch;
      const events = sql.allArrays<[string, string]>("SELECT id, topic FROM batch_events WHERE batch = ?", number);
      const erased = events.filter(([id, topic]) => isAffected(decodeTopic(topic)) && !isStored(id));
      yield () => {
        if (erased.length > 0) eraseBatchOutput(sql, number);
        // The next erasure needs these rows for what a running batch still prints.
        if (openId !== undefined) return;
        for (const [id] of erased) sql.run("DELETE FROM batch_events WHERE batch = ? AND id = ?", number, id);
      };
    }
    yield () => {
      const update =
        "UPDATE outbox SET payload = json_set(json_remove(payload, '$.reason'), '$.topic', ?) WHERE id = ?";
      for (const [id, payload] of sql.allArrays<[string, string]>("SELECT id, payload FROM outbox")) {
        if (this.#quotesErasedJob(payload)) sql.run(update, redactTopic(JSON.parse(payload).topic), id);
      }
      for (const table of ["outbox", "groups"] as const) {
        redactJson(sql, table, (topic) => this.erases(topic), isStored);
      }
    };
    for (const table of ["forgotten", "batch_events"] as const) yield* rewriteNames(sql, table);
    yield* rewriteRows(sql, "lanes", ALL_ROWS);
    yield* rewriteRows(sql, "jobs", ALL_ROWS);
    yield* rewriteRows(sql, "batches", ALL_ROWS);
    yield* rewriteRows(sql, "outbox", ALL_ROWS);
    if (openId === undefined) return;
    throw new Error(
      `the job ${openId} is still running or waiting; let it end or run ollie jobs cancel, and erase again`,
    );
  }
}

function clearJob(sql: Sqlite, [number, id, topic, replacement]: ListedJob): void {
  sql.run("UPDATE jobs SET reason = '', result = NULL WHERE number = ?", number);
  sql.run("UPDATE attempts SET reason = '', text = '', skipped = 0 WHERE job = ?", number);
  // Of two jobs that get the same id, one stays in the history.
  sql.run(
    `UPDATE OR REPLACE jobs SET id = ?, topic = ?, replacement = ?
     WHERE number = ? AND worker ISNULL AND lane ISNULL`,
    redactId(id),
    encodeTopic(redactTopic(decodeTopic(topic))),
    replacement ? redactId(replacement) : null,
    number,
  );
}
