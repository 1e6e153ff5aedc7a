/** The events that a Spoke reports about its connection. */
import type { Spoke } from "../../lib/spoke/mod.ts";
import { within } from "../support/deadline.ts";

/** Waits for an event of the Spoke itself, such as `__connected`. */
export function announced(
  spoke: Spoke,
  type: "__connected" | "__disconnected" | "__missed" | "__error",
): Promise<string> {
  const heard = new Promise<string>((resolve) => {
    spoke.addEventListener(type, ({ detail }) => resolve(detail.reason), { once: true });
  });
  return within(heard, type);
}
