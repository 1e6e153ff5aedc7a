/**
 * Turns the session cookie of your site into permissions for rooms and direct messages.
 *
 * A browser sends the cookie by itself. Each user can write to `direct:bob`, and only bob can read it. The hub puts the
 * sender's name into the header `published-by`:
 *
 *     const spoke = new Spoke("ws://127.0.0.1:3000/bus");
 *     spoke.addEventListener("chat:garden", ({ detail }) => console.log(detail));
 *     spoke.addEventListener("direct:ann", ({ detail, headers }) => console.log(headers["published-by"], detail));
 *     await spoke.publish("direct:bob", "hello");
 *
 * To change the rooms of a connected user, call `hub.changeAccess(socket, access)`, with an `Access` and not a promise.
 * If the client is subscribed to a room that it loses, the hub closes with 4401. To log the user out, pass `undefined`.
 */
import { Access } from "@ollie/ollie/hub";
import { findUser } from "./users.mjs";

/**
 * Returns the user's `Access`, or `undefined` to refuse the client.
 *
 * - After `undefined`, the hub closes with 4401, and a `Spoke` ends with the error `forbidden`.
 * - If this throws, or takes over 10 seconds, the hub closes with 1013, and a `Spoke` retries.
 * - When the `Access` expires, the hub closes with 1013, and a `Spoke` logs in again.
 *
 * A `Spoke` counts as connected during its login, so a refusal can come after its `ready`.
 */
export async function logIn(cookies = "") {
  const session = /(?:^|; )session=([^;]+)/.exec(cookies)?.[1];
  const user = session && await findUser(session);
  if (!user) return undefined;
  const rooms = user.rooms.map((id) => ({ type: "chat", id }));
  return new Access({
    name: user.id,
    subscribe: rooms,
    publish: rooms,
    filters: { publish: ["direct:*"] },
    expires: user.sessionEndMs,
  });
}
