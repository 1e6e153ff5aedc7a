/** Stands for your database of sessions. Here a session is just the name of its user, which anyone can guess. */
import { setTimeout } from "node:timers/promises";

// A room named * is just another room, since login.mjs passes each room as { type, id }.
const roomsByUser = new Map([["ann", ["garden"]], ["bob", ["garden"]], ["eve", ["*"]]]);

export async function findUser(session) {
  await setTimeout(100); // a query takes longer than the first messages of a client
  const rooms = roomsByUser.get(session);
  return rooms && { id: session, rooms, sessionEndMs: Date.now() + 3_600_000 };
}
