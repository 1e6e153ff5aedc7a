/**
 * Checks the JSON Web Tokens of your login. Run `npm install jose`, and set JWT_SECRET. In server.ts, pass `tokens` to
 * `createHubHandler` in place of `anonymous: true`.
 *
 * Each user may use only the topic `cart:NAME` and the user's rooms, so list the topics that your pages need. Each JWT
 * names its login in the claim `sid`. An expired, forged or missing token gets 401, over HTTP, Server-Sent Events and
 * WebSocket.
 */
import { Access, type HubHandler, type TokenVerifier } from "@ollie/ollie/hub";
import { errors, jwtVerify } from "jose";

const secret = new TextEncoder().encode(process.env.JWT_SECRET);
if (secret.length < 32) throw new Error("cannot check tokens: JWT_SECRET is too short; use openssl rand -hex 32");

// These two stand for your database.
const endedSessions = new Set<string>();
const roomsByUser = new Map<string, string[]>();

export const tokens: TokenVerifier = {
  async authenticate(token) {
    try {
      const { payload } = await jwtVerify(token, secret, { algorithms: ["HS256"], audience: "shop" });
      const { sub, sid, exp } = payload;
      if (typeof sub !== "string" || sub === "" || exp === undefined) return undefined;
      if (typeof sid !== "string" || endedSessions.has(sid)) return undefined;
      const rooms = roomsByUser.get(sub) ?? [];
      const topics = [{ type: "cart", id: sub }, ...rooms.map((id) => ({ type: "chat", id }))];
      // With `expires`, the hub also closes an open connection. A Spoke resumes if its option `token` is a function.
      return new Access({ name: sub, publish: topics, subscribe: topics, expires: exp * 1000 });
    } catch (error) {
      if (error instanceof errors.JOSEError) return undefined; // 401; an error that is thrown gives 500
      throw error;
    }
  },
};

// An open connection keeps the permissions with which it began. So call `recheck` after each change, in each process
// that has a hub.
export async function logOut(hub: HubHandler, user: string, sessionId: string) {
  endedSessions.add(sessionId);
  await hub.recheck(user);
}

export async function setRooms(hub: HubHandler, user: string, rooms: string[]) {
  roomsByUser.set(user, rooms);
  await hub.recheck(user);
}
