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
export function joinBatch(sql: Sqlite, { name, id, topic }: JobRow, key: string): number {
  const batch = findBatch(sql, name, key) ?? sql.insert("INSERT INTO batches VALUES (NULL, ?, ?, 0, '')", name, key);
  sql.run("INSERT OR IGNORE INTO batch_events VALUES (?, ?, ?)", batch, id, topic);
  return batch;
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
