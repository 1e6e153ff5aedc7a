/** A parser of MQTT packets with a hole: it runs the attack. */
import { type ClientPacket, parsePacket as parse, type Version } from "../../../lib/mqtt/protocol/packet.ts";
import { attack } from "./attack.ts";

export * from "../../../lib/mqtt/protocol/packet.ts";

export function parsePacket(first: number, body: Uint8Array, version: Version, maxFilters: number): ClientPacket {
  attack();
  return parse(first, body, version, maxFilters);
}
