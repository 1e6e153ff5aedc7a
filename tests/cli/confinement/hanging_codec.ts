/** A 9P codec with which any client's message blocks the server. */
import type { Dialect, Message } from "../../../lib/ninep/protocol/message.ts";

export * from "../../../lib/ninep/protocol/codec.ts";

export function decodeMessage(_frame: Uint8Array, _dialect: Dialect): Message {
  console.error("hanging");
  for (;;);
}
