/**
 * The output that the attempts of a batch share. It is stored once, and a trigger deletes it with its last attempt.
 *
 * @module
 */
import { type JobOutput, joinOutput, NO_OUTPUT } from "../../../core/work/job.ts";
import type { Sqlite } from "../../../platform/sqlite/sqlite.ts";
import type { JobRow } from "./job_tables.ts";

/** Returns the number of a group's batch; `undefined` if no attempt has joined it. */
export function findBatch(sql: Sqlite, name: string, key: string): number | undefined {
  return sql.getNumber("SELECT number FROM batches WHERE name = ? AND key = ?", name, key);
}

/** Adds a job to a batch, and returns the batch's number. The caller stores that in the job's attempt. */
export function joinBatch(sql: Sqlite, job: JobRow, key: string): number {
  const { name } = job;
  const batch = findBatch(sql, name, key) ?? sql.insert("INSERT INTO batches VALUES (NULL, ?, ?, 0, '')", name, key);
  addQuotedEvent(sql, job, key);
  return batch;
}

/** Records that the output of a batch may quote the event of a job, so that its erasure removes that output. */
export function addQuotedEvent(sql: Sqlite, { name, id, topic }: JobRow, key: string): void {
  const insert = "INSERT OR IGNORE INTO batch_events SELECT number, ?, ? FROM batches WHERE name = ? AND key = ?";
  sql.run(insert, id, topic, name, key);
}

/** Returns the output of a batch. It is empty for `null`, which an attempt outside a batch has. */
export function readBatchOutput(sql: Sqlite, batch: number | null): JobOutput {
  if (batch === null) return NO_OUTPUT;
  return sql.get<JobOutput>("SELECT text, skipped FROM batches WHERE number = ?", batch) ?? NO_OUTPUT;
}

/** Adds text to the output of a batch. */
export function appendBatchOutput(sql: Sqlite, batch: number, output: JobOutput): void {
  writeBatchOutput(sql, batch, joinOutput(readBatchOutput(sql, batch), output));
}

/** Erases the output of a batch. It then counts as cut, so each job's own output keeps its offset for a follower. */
export function eraseBatchOutput(sql: Sqlite, batch: number): void {
  const { text, skipped } = readBatchOutput(sql, batch);
  writeBatchOutput(sql, batch, { text: "", skipped: Math.min(skipped + text.length, Number.MAX_SAFE_INTEGER) });
}

function writeBatchOutput(sql: Sqlite, batch: number, { text, skipped }: JobOutput): void {
  sql.run("UPDATE batches SET text = ?, skipped = ? WHERE number = ?", text, skipped, batch);
}
