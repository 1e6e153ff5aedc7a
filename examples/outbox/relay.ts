/**
 * Publishes the rows of the outbox in order. Start it with `node relay.ts`, and restart it whenever it exits.
 *
 * A relay that dies before it has deleted a row publishes that event again. The bus drops the repeat while it remembers
 * the key. After a longer outage, that one event can be stored twice, with two ids, and a subscriber can tell by the
 * order's `id`. To keep the key for four days, add `keyForMs: 4 * 86_400_000` beside `key`. NATS refuses a time beyond
 * the duplicate window of its stream.
 */
import { setTimeout } from "node:timers/promises";
import { openBus } from "@ollie/ollie";
import { isBadRow } from "./bad_row.ts";
import { db } from "./orders.ts";

const bus = await openBus("sqlite:../order-events.db");
while (true) {
  const rows = db.prepare("SELECT * FROM outbox WHERE error IS NULL ORDER BY seq LIMIT 100").all();
  for (const { seq, key, topic, payload } of rows) {
    try {
      await bus.publish(`${topic}`, JSON.parse(`${payload}`), { key: `${key}` });
      db.prepare("DELETE FROM outbox WHERE seq = ? AND key = ?").run(seq, key);
    } catch (error) {
      if (!isBadRow(error)) throw error;
      console.error(`row ${seq} of the outbox is set aside: ${error}`);
      db.prepare("UPDATE outbox SET error = ? WHERE seq = ? AND key = ?").run(`${error}`, seq, key);
    }
  }
  if (rows.length === 0) await setTimeout(100);
}
