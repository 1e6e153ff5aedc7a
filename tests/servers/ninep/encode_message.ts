import { Encoder } from "../../../lib/protocols/ninep/codec.ts";
import type { Dialect, Message } from "../../../lib/protocols/ninep/message.ts";

/** Encodes one message as a frame of its own. */
export function encodeMessage(message: Message, dialect: Dialect): Uint8Array {
  const encoder = new Encoder(dialect);
  encoder.add(message);
  return encoder.take();
}
