/** The part of the step to format 9 that concerns keys. */
export const STEP = {
  // Each key has its own end, in place of one of two windows.
  shared: `CREATE TABLE old_keys AS SELECT * FROM keys; DROP TABLE keys;
    CREATE TABLE keys (topic TEXT, name TEXT, id TEXT NOT NULL, added INTEGER NOT NULL, expires INTEGER NOT NULL,
    PRIMARY KEY (topic, name)) STRICT, WITHOUT ROWID;
    INSERT INTO keys SELECT topic, name, id, added, added + iif(long, 345600000, 120000) FROM old_keys;
    DROP TABLE old_keys; CREATE INDEX keys_by_expiry ON keys (expires)`,
  database: "",
  directory: "",
};
