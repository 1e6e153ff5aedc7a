/** A 9P codec with a hole: it runs the attack. */
import { decodeMessage as decode } from "../../../lib/ninep/protocol/codec.ts";
import type { Dialect, Message } from "../../../lib/ninep/protocol/message.ts";
import { attack } from "./attack.ts";

export * from "../../../lib/ninep/protocol/codec.ts";

export function decodeMessage(frame: Uint8Array, dialect: Dialect): Message {
  attack();
  return decode(frame, dialect);
}
