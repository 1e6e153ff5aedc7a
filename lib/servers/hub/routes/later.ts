/**
 * The path `/later`: lists the delayed and the recurring events of the hub's bus, and cancels them. A client sees those
 * that it may read. It may cancel one of these if it may also publish it.
 *
 * @module
 */
import { type DelayedEvent, type DelayedEvents, formatDelayedJson } from "../../../core/bus/delayed.ts";
import { encodeBase64 } from "../../../platform/encoding/base64.ts";
import { HttpError } from "../../../platform/network/http_error.ts";
import { checkMayPublish } from "../../auth/client_access.ts";
import { createUncachedResponse } from "../../http/app.ts";
import {
  CANCEL_DELAYED,
  type DELAYED_DETAILS,
  type DELAYED_PAGE,
  GET_DELAYED,
  GET_DELAYED_PAGE,
  LIST_DELAYED,
} from "../api/events.ts";
import { readDelayedPage } from "./delayed_page.ts";
import { createJsonResponse, type Router } from "./router.ts";
import type { RequestContext } from "./stream.ts";

/** Adds the routes. */
export function addDelayedRoutes(router: Router): void {
  router.add(LIST_DELAYED, async (context) => {
    const events = await listReadableEvents(context);
    return createUncachedResponse(`[${events.map(formatDelayedJson).join()}]\n`, "application/json");
  });
  router.add(GET_DELAYED_PAGE, async (context, { query }) => {
    const page = await readDelayedPage(requireDelayedEvents(context), query, context.access);
    return createJsonResponse<typeof DELAYED_PAGE>(page);
  });
  router.add(GET_DELAYED, (context, { query }) => readDelayed(context, query.id));
  router.add(CANCEL_DELAYED, (context, { query }) => cancelDelayed(context, query.id));
}

/** Looks an event up. A client that may not read it must not discover that it exists. */
async function readDelayed(context: RequestContext, id: string): Promise<Response> {
  const event = await requireDelayedEvents(context).read(id);
  if (event === undefined || context.access?.mayRead(event.topic) === false) throw createNotFoundError("read", id);
  const { time, topic, payload, headers, via } = event;
  return createJsonResponse<typeof DELAYED_DETAILS>({
    id,
    time,
    topic,
    payload_base64: encodeBase64(payload),
    headers,
    via,
  });
}

function createNotFoundError(verb: string, id: string): HttpError {
  return new HttpError(404, `cannot ${verb} ${JSON.stringify(id)}: it is not a delayed event; see GET /later`);
}

/**
 * Responds to `DELETE /later?id=ID`.
 *
 * @throws {HttpError} If the client sees no event with this id, or may not cancel it.
 */
async function cancelDelayed(context: RequestContext, id: string): Promise<Response> {
  const notFoundError = createNotFoundError("cancel", id);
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
