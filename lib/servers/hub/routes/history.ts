/**
 * `GET /history/FILTER`: a page of stored events, for a client that reads backwards.
 *
 * @module
 */
import { encodeEventJson } from "../../../core/event/json.ts";
import { toFilterList } from "../../../core/filter/filter.ts";
import { unescapeProgramFilter } from "../../../core/filter/foreign_wildcard.ts";
import { concatBytes } from "../../../platform/encoding/bytes.ts";
import { HttpError } from "../../../platform/network/http_error.ts";
import { createUncachedResponse } from "../../http/app.ts";
import { type HistoryPage, type HistoryQuery, readHistoryPage } from "../../shared/history.ts";
import type { GET_HISTORY } from "../api/events.ts";
import type { Input } from "../api/operation.ts";
import type { RequestContext } from "./stream.ts";

const utf8 = new TextEncoder();
const COMMA = utf8.encode(",");

/**
 * Responds with `{ events, has_more, unreadable }`.
 *
 * @throws {BusError} If the client may not subscribe to the filter, the bus keeps no events, or `before` is not one
 * of its ids.
 */
export async function serveHistory(
  context: RequestContext,
  { params, query }: Input<typeof GET_HISTORY>,
): Promise<Response> {
  const { before, limit, payload } = query;
  const filter = unescapeProgramFilter(params.filter);
  const { events, hasMore, unreadable } = await readPage(filter, { before, limit }, context);
  // A response would keep a text beside its bytes, until the client has read them.
  const page = concatBytes([
    utf8.encode('{"events":['),
    ...events.flatMap((event) => [COMMA, encodeEventJson(event, payload)]).slice(1),
    utf8.encode(`],"has_more":${hasMore},"unreadable":${unreadable}}\n`),
  ]);
  return createUncachedResponse(page, "application/json");
}

/** Reads a page as an open response, which counts as a connection and ends with the client's permission. */
async function readPage(
  filter: string,
  range: Pick<HistoryQuery, "before" | "limit">,
  { request, bus, visitor, responses }: RequestContext,
): Promise<HistoryPage> {
  const filters = toFilterList(filter);
  visitor.checkSubscribe(filter);
  const controller = new AbortController();
  const end = (reason = "this hub is closing") =>
    controller.abort(new HttpError(503, `cannot read the page: ${reason}; retry later`));
  const response = responses.add(
    { visitor, kind: "poll", filters },
    () => ({ end: (error) => end(error?.message) }),
  );
  request.signal.addEventListener("abort", () => end("the client has left"));
  try {
    return await readHistoryPage(bus, {
      ...range,
      filters,
      mayReceive: (topic, payload) => visitor.mayReceive(topic, payload),
      signal: controller.signal,
    });
  } finally {
    responses.delete(response);
  }
}
