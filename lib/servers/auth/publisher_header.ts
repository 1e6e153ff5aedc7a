/**
 * Names the publisher of an event in a header that no client can set. So subscribers can trust it. Also checks the
 * topic on which a request asks for its answer.
 *
 * @module
 */
import type { Bus } from "../../core/bus/bus.ts";
import { REPLY_TO } from "../../core/bus/request.ts";
import type { EventHeaders } from "../../core/event/event.ts";
import { PUBLISHED_BY } from "../../core/event/headers.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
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
 * @throws {BusError} If the client may not read the topic in {@linkcode REPLY_TO}.
 */
export function setPublisherHeader(
  headers: EventHeaders | undefined,
  access: Access | undefined,
  bus: Pick<Bus, "capabilities">,
): EventHeaders | undefined {
  const name = bus.capabilities.publishedBy ? access?.name : undefined;
  if (headers === undefined) return name === undefined ? undefined : { [PUBLISHED_BY]: name };
  const entries = Object.entries(headers).filter(([header]) => header.toLowerCase() !== PUBLISHED_BY);
  for (const [header, value] of entries) if (header.toLowerCase() === REPLY_TO) checkReplyTopic(value, access);
  if (name !== undefined) entries.push([PUBLISHED_BY, name]);
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}

/** A responder publishes with its own rights, so it could be made to answer the request of another client. */
function checkReplyTopic(topic: string, access: Access | undefined): void {
  if (access === undefined || access.mayLink || access.mayRead(topic)) return;
  throw new BusError(
    "forbidden",
    `cannot publish the request: the client may not read the topic in ${REPLY_TO}; begin that with ${access.inbox}`,
  );
}
