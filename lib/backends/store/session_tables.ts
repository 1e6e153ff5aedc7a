/**
 * The tables in which all servers of a bus share the sessions of MQTT clients.
 *
 * @module
 */

/** The tables. Times are milliseconds since 1970, and lengths of time are milliseconds. */
export const SESSION_SCHEMA: readonly string[] = [
  // `process` is the key of the lock of the server that has the connection, or its waiting will. `lifetime` is NULL for
  // no limit, and 0 if the session ends with its connection. That end sets `disconnected`, `expires` and `will_due`.
  `CREATE TABLE sessions (number INTEGER PRIMARY KEY, user TEXT NOT NULL, client TEXT NOT NULL, lease TEXT NOT NULL,
    process TEXT, lifetime INTEGER, disconnected INTEGER, expires INTEGER, will_delay INTEGER, will_due INTEGER,
    state TEXT, will TEXT, UNIQUE (user, client)) STRICT`,
  "CREATE INDEX connected_sessions ON sessions (process) WHERE process NOT NULL",
  "CREATE INDEX expiring_sessions ON sessions (expires) WHERE expires NOT NULL",
  "CREATE INDEX due_wills ON sessions (will_due) WHERE will_due NOT NULL",
  "CREATE INDEX lasting_sessions ON sessions (user) WHERE lifetime IS NOT 0",
  `CREATE TABLE subscriptions (session INTEGER REFERENCES sessions ON DELETE CASCADE, filter TEXT, options TEXT NOT NULL,
    share TEXT, PRIMARY KEY (session, filter)) STRICT, WITHOUT ROWID`,
  "CREATE INDEX by_share ON subscriptions (share) WHERE share NOT NULL",
  // After a space, `position` may go on with the messages that no subscriber has acknowledged.
  "CREATE TABLE shares (name TEXT PRIMARY KEY, position TEXT NOT NULL) STRICT, WITHOUT ROWID",
  `CREATE TRIGGER release_share AFTER DELETE ON subscriptions
    WHEN old.share NOT NULL AND NOT EXISTS (SELECT 1 FROM subscriptions WHERE share = old.share)
    BEGIN DELETE FROM shares WHERE name = old.share; END`,
];
