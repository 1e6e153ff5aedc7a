/**
 * `GET /history/FILTER`: a page of stored events, for a client that reads backwards.
 *
 * @module
 */
import { checkMaySubscribe } from "../../auth/client_access.ts";
import { encodeEventJson } from "../../event/json.ts";
import { toFilterList } from "../../filter/filter.ts";
import { createUncachedResponse } from "../../http/app.ts";
import { HttpError } from "../../network/http_error.ts";
import {
  DEFAULT_PAGE_EVENTS,
  type HistoryPage,
  type HistoryQuery,
  MAX_PAGE_EVENTS,
  readHistoryPage,
} from "../../server/history.ts";
import { parseLimit, parseQuery, readParameter, type RequestContext } from "./stream.ts";

const utf8 = new TextDecoder();

/**
 * Responds with `{ events, has_more }`.
 *
 * @throws {HttpError} If a parameter is invalid, or the client may not subscribe to the filter.
 * @throws {BusError} If the bus keeps no events, or `before` is not one of its ids.
 */
export async function serveHistory(request: Request, filter: string, context: RequestContext): Promise<Response> {
  const parameters = parseQuery(request, ["before", "limit"]);
  const before = readParameter(parameters, "before", (id) => id || undefined, "the id of an event");
  const limit = readParameter(
    parameters,
    "limit",
    (text) => Number(text) <= MAX_PAGE_EVENTS ? parseLimit(text) : undefined,
    `a number of events from 1 to ${MAX_PAGE_EVENTS}`,
  ) ?? DEFAULT_PAGE_EVENTS;
  const { events, hasMore } = await readPage(request, filter, { before, limit }, context);
  const objects = events.map((event) => utf8.decode(encodeEventJson(event)));
  return createUncachedResponse(`{"events":[${objects.join()}],"has_more":${hasMore}}\n`, "application/json");
}

/** Reads a page as an open response, which counts as a connection and ends with the client's permission. */
async function readPage(
  request: Request,
  filter: string,
  range: Pick<HistoryQuery, "before" | "limit">,
  { bus, access, address, responses }: RequestContext,
): Promise<HistoryPage> {
  const filters = toFilterList(filter);
  checkMaySubscribe(access, filter);
  const controller = new AbortController();
  const end = (reason = "this hub is closing") =>
    controller.abort(new HttpError(503, `cannot read the page: ${reason}; retry later`));
  const response = responses.add({
    request,
    access,
    address,
    kind: "poll",
    filters,
    mayRead: (changed) => changed.maySubscribe(filter),
  }, () => ({ end }));
  request.signal.addEventListener("abort", () => end("the client has left"));
  try {
    return await readHistoryPage(bus, {
      ...range,
      filters,
      mayReceive: ({ topic, payload }) => access?.mayReceive(topic, payload) ?? true,
      signal: controller.signal,
    });
  } finally {
    responses.delete(response);
  }
}
