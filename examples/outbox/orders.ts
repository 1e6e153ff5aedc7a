/** Stores an order and its event in one transaction of the service's own SQLite database. */
import { DatabaseSync } from "node:sqlite";

// Both databases lie outside the project, where no dev server opens them.
export const db = new DatabaseSync("../orders.db");
db.exec(`
  PRAGMA busy_timeout = 60000;
  PRAGMA journal_mode = WAL;
  CREATE TABLE IF NOT EXISTS orders (id INTEGER PRIMARY KEY, item TEXT);
  CREATE TABLE IF NOT EXISTS outbox (
    seq INTEGER PRIMARY KEY,
    key TEXT NOT NULL DEFAULT (hex(randomblob(16))),
    topic TEXT NOT NULL,
    payload TEXT NOT NULL,
    error TEXT
  );
`);

export function placeOrder(item: string) {
  db.exec("BEGIN IMMEDIATE");
  try {
    const order = db.prepare("INSERT INTO orders (item) VALUES (?) RETURNING *").get(item);
    db.prepare("INSERT INTO outbox (topic, payload) VALUES ('order.new', ?)").run(JSON.stringify(order));
    db.exec("COMMIT");
  } finally {
    if (db.isTransaction) db.exec("ROLLBACK");
  }
}
