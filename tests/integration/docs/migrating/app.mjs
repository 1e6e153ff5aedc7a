/** The application that `login.mjs` of docs/access.md imports. */
import { openBus } from "@ollie/ollie";

export const bus = await openBus("sqlite:logins.db");

/** The name of each token's user. */
export const sessions = new Map();
const roomsByUser = new Map();

export const database = {
  findUser(token) {
    const id = sessions.get(token);
    return id && { id, rooms: roomsByUser.get(id) ?? [], sessionEndMs: Date.now() + 3_600_000 };
  },
  deleteSession: (token) => sessions.delete(token),
  saveRooms: (id, rooms) => roomsByUser.set(id, rooms),
};
