/**
 * Publishes the rows of the outbox in PostgreSQL. Name the database in PGHOST, PGUSER, PGPASSWORD and PGDATABASE. Start
 * it with `node pg_relay.ts`, and restart it whenever it exits, as it does when it loses the database.
 *
 * The relay locks a row until the bus has its event. If the relay dies, PostgreSQL unlocks the row for the next one.
 *
 * - One relay publishes the committed rows by `seq`. Transactions that overlap may appear in either order. A row that
 *   commits late follows rows with a higher `seq`, and is not lost.
 * - Several relays share the rows, and keep no order. A restarted relay also passes a row that is still locked. If
 *   order matters, remove `SKIP LOCKED`: the relays then wait for each other.
 * - If a relay dies before it commits, the next one publishes that event again. The bus drops the repeat, as relay.ts
 *   explains. At a hub, all relays need tokens of the same user for that.
 * - A higher `LIMIT` saves commits, but that many events can then repeat.
 */
import { setTimeout } from "node:timers/promises";
import { openBus } from "@ollie/ollie";
import { Client } from "pg";
import { isBadRow } from "./bad_row.ts";

const bus = await openBus("sqlite:../order-events.db");
// The timeout unlocks the row of a relay that hangs, while the bus still remembers the key.
const db = new Client({ idle_in_transaction_session_timeout: 60_000 });
await db.connect();
while (true) {
  await db.query("BEGIN");
  const { rows } = await db.query(
    "SELECT * FROM outbox WHERE error IS NULL ORDER BY seq LIMIT 1 FOR UPDATE SKIP LOCKED",
  );
  for (const { seq, key, topic, payload } of rows) {
    try {
      await bus.publish(topic, JSON.parse(payload), { key });
      await db.query("DELETE FROM outbox WHERE seq = $1", [seq]);
    } catch (error) {
      if (!isBadRow(error)) throw error;
      console.error(`row ${seq} of the outbox is set aside: ${error}`);
      await db.query("UPDATE outbox SET error = $1 WHERE seq = $2", [`${error}`, seq]);
    }
  }
  await db.query("COMMIT");
  if (rows.length === 0) await setTimeout(100);
}
