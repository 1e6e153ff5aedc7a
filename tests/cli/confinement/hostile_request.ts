/** The module that answers requests on a bus, with a hole: it runs the attack. */
import type { Bus } from "../../../lib/bus/bus.ts";
import type { EventParts } from "../../../lib/bus/event/event.ts";
import { reply as answer } from "../../../lib/bus/request.ts";
import { attack } from "./attack.ts";

export * from "../../../lib/bus/request.ts";

export function reply(
  bus: Pick<Bus, "publish">,
  event: Pick<EventParts, "headers">,
  payload: Uint8Array | string,
  error?: string,
): Promise<boolean> {
  attack();
  return answer(bus, event, payload, error);
}
