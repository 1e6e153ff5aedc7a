/**
 * Names the publisher of an event in a header that no client can set. So subscribers can trust it.
 *
 * @module
 */
import type { Bus } from "../../core/bus/bus.ts";
import type { EventHeaders } from "../../core/event/event.ts";
import { PUBLISHED_BY } from "../../core/event/headers.ts";
import type { Access } from "./access.ts";

/**
 * Returns the headers with which a server publishes the event of a client. They have the name of the client's token in
 * {@linkcode PUBLISHED_BY}, and never a value that the client has sent for it.
 *
 * The name counts towards the size of the headers. If it does not fit, the bus refuses the event: a client cannot hide
 * its name by sending long headers.
 *
 * @param headers They come from the client, so their names may be in any letter case.
 * @param access the permissions of the client; `undefined` if the server has no tokens
 * @param bus where the event is published
 * @returns `undefined` if there are none
 */
export function setPublisherHeader(
  headers: EventHeaders | undefined,
  access: Access | undefined,
  bus: Pick<Bus, "capabilities">,
): EventHeaders | undefined {
  const name = bus.capabilities.publishedBy ? access?.name : undefined;
  if (headers === undefined) return name === undefined ? undefined : { [PUBLISHED_BY]: name };
  const entries = Object.entries(headers).filter(([header]) => header.toLowerCase() !== PUBLISHED_BY);
  if (name !== undefined) entries.push([PUBLISHED_BY, name]);
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}
