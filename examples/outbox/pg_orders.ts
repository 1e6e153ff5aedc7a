/**
 * Stores an order and its event in PostgreSQL. One statement writes both rows, so they commit together.
 *
 * Pass your pool, or the client of a longer transaction. The relay's `JSON.parse` rounds integers above 2^53, so cast a
 * large `bigint` to `text` in the payload.
 */
import type { ClientBase, Pool } from "pg";

export async function placeOrder(db: Pool | ClientBase, item: string) {
  await db.query(
    `WITH placed AS (INSERT INTO orders (item) VALUES ($1) RETURNING *)
     INSERT INTO outbox (topic, payload) SELECT 'order.new', to_json(placed) FROM placed`,
    [item],
  );
}
