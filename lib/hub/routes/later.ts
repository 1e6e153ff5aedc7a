/**
 * The path `/later`: lists the delayed and the recurring events of the hub's bus, and cancels them. A client sees those
 * that it may read. It may cancel one of these if it may also publish it.
 *
 * @module
 */
import { checkMayPublish } from "../../auth/client_access.ts";
import { type DelayedEvent, type DelayedEvents, formatDelayedJson } from "../../bus/delayed.ts";
import { HttpError } from "../../network/http_error.ts";
import type { RequestContext } from "./stream.ts";

/** Returns the body for `GET /later`: a JSON array. */
export async function listDelayed(context: RequestContext): Promise<string> {
  return `[${(await listReadableEvents(context)).map(formatDelayedJson).join()}]\n`;
}

/**
 * Responds to `DELETE /later?id=ID`.
 *
 * @throws {HttpError} If the client sees no event with this id, or may not cancel it.
 */
export async function cancelDelayed(context: RequestContext, id: string): Promise<Response> {
  const notFoundError = new HttpError(
    404,
    `cannot cancel ${JSON.stringify(id)}: it is not a delayed event; see GET /later`,
  );
  if (context.access?.mayDoEverything === false) {
    const event = (await listReadableEvents(context)).find((event) => event.id === id);
    if (event === undefined) throw notFoundError;
    checkMayPublish(context.access, event.topic);
  }
  if (!await requireDelayedEvents(context).cancel(id)) throw notFoundError;
  return new Response(null, { status: 204 });
}

async function listReadableEvents(context: RequestContext): Promise<DelayedEvent[]> {
  return (await requireDelayedEvents(context).list()).filter(({ topic }) => context.access?.mayRead(topic) ?? true);
}

function requireDelayedEvents({ bus }: RequestContext): DelayedEvents {
  if (bus.later !== undefined) return bus.later;
  throw new HttpError(
    501,
    "the bus of this hub cannot list delayed events; serve a directory, a database, or NATS with a stream",
  );
}
