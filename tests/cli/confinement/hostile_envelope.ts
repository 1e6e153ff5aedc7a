/** Replaces `lib/hub/protocol/envelope.ts` in a test. It runs the attack, as if a client had taken control of the parser. */
import { type Envelope, parseEnvelope as parse } from "../../../lib/hub/protocol/envelope.ts";
import { attack } from "./attack.ts";

export * from "../../../lib/hub/protocol/envelope.ts";

export function parseEnvelope(text: string): Envelope {
  attack();
  return parse(text);
}
