/** The part of the step to format 9 that concerns jobs. */
export const STEP = {
  shared: [
    // The jobs of a batch share its output.
    "ALTER TABLE attempts ADD COLUMN batch INTEGER",
    "CREATE INDEX by_batch ON attempts (batch) WHERE batch NOT NULL",
    `CREATE TABLE batches (number INTEGER PRIMARY KEY, name TEXT NOT NULL, key TEXT NOT NULL, skipped INTEGER NOT NULL,
    text TEXT NOT NULL, UNIQUE (name, key)) STRICT`,
    `CREATE TABLE batch_events (batch INTEGER, id TEXT, topic TEXT NOT NULL, PRIMARY KEY (batch, id))
    STRICT, WITHOUT ROWID`,
    `CREATE TRIGGER release_batch AFTER DELETE ON attempts
    WHEN old.batch NOT NULL AND NOT EXISTS (SELECT 1 FROM attempts WHERE batch = old.batch)
    BEGIN DELETE FROM batches WHERE number = old.batch; DELETE FROM batch_events WHERE batch = old.batch; END`,
    // Two states of a job, which were only in the words of its reason, become columns.
    "ALTER TABLE jobs ADD COLUMN restarts INTEGER NOT NULL DEFAULT 0",
    "ALTER TABLE jobs ADD COLUMN lost INTEGER NOT NULL DEFAULT 0",
    `UPDATE jobs SET restarts = 1, reason = '' WHERE state = 'cancelling'
      AND reason = 'restarts once its worker has stopped it; if that hangs, kill the worker'`,
    "UPDATE jobs SET lost = 1 WHERE reason = 'the worker vanished' OR reason GLOB 'the worker did not answer within*'",
  ].join(";"),
  database: "",
  directory: "",
};
