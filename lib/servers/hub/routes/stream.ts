/**
 * `GET /sub/FILTER`: opens an event stream. It begins at the requested position, or resumes after `Last-Event-ID`.
 *
 * @module
 */
import type { RawBus, RawSubscribeOptions } from "../../../core/bus/bus.ts";
import type { Position, StartPosition } from "../../../core/bus/position/position.ts";
import { parsePeriod } from "../../../core/bus/subscription/period.ts";
import type { PayloadEncoding } from "../../../core/event/json.ts";
import { toFilterList } from "../../../core/filter/filter.ts";
import { unescapeProgramFilter } from "../../../core/filter/foreign_wildcard.ts";
import { isTurnOver, waitForTurn } from "../../../platform/async/fair_share.ts";
import { waitAtMost } from "../../../platform/async/timers.ts";
import { BusError, createPublicError } from "../../../platform/errors/bus_error.ts";
import { formatPublicError } from "../../../platform/errors/public_error.ts";
import { HttpError } from "../../../platform/network/http_error.ts";
import { formatTime, systemClock } from "../../../platform/time/clock.ts";
import type { Visitor } from "../../auth/visitor.ts";
import type { ActiveResponses } from "../../http/active_responses.ts";
import { declareUtf8, STREAM_HEADERS } from "../../http/app.ts";
import { decodeHeader, parseMediaType } from "../../http/event_message.ts";
import {
  type EventStream,
  NO_POSITION,
  openEventStream,
  type StreamFormat,
  type StreamSelection,
} from "../../http/event_stream.ts";
import { CLOUD_EVENT_TYPE, type FORMAT, NDJSON_TYPES, type SUBSCRIBE_MANY } from "../api/events.ts";
import type { Input } from "../api/operation.ts";
import type { Output } from "../api/schemas.ts";
import { getCloudEventSource } from "./cloud_event.ts";
import { createCloudEventFormat, STREAM_FORMATS } from "./stream_format.ts";

/**
 * Maximum time for which a response waits for its subscription, in milliseconds. The server of the bus may be
 * unreachable.
 */
const READY_TIMEOUT_MS = 1000;

/** The hub and the client, for one response. */
export interface RequestContext {
  readonly request: Request;
  /** The bus that has the events. */
  readonly bus: RawBus;
  /** Decides what the client may do. */
  readonly visitor: Visitor;
  /** The responses that stay open. */
  readonly responses: ActiveResponses;
}

/**
 * Opens an event stream for an HTTP client.
 *
 * @param filter the filter in the URL's path, if there is one
 * @throws {HttpError} If the stream cannot be what the client asks for.
 * @throws {BusError} If the client may not subscribe to one of the filters.
 * @throws {FilterError} If one of the filters is not a filter.
 */
export async function serveEventStream(
  { request, bus, visitor, responses }: RequestContext,
  { query, headers }: Input<typeof SUBSCRIBE_MANY>,
  filter?: string,
): Promise<Response> {
  const streamRequest = resolveStreamRequest(request, query, filter);
  const { access: initialAccess } = visitor;
  await checkMaySubscribeAll(visitor, streamRequest.filters);
  const format = await resolveStreamFormat(streamRequest, bus);
  // The permissions may have changed meanwhile.
  await visitor.refresh();
  if (visitor.access !== initialAccess) await checkMaySubscribeAll(visitor, streamRequest.filters);

  const open = async (from: typeof streamRequest.from, warning?: string) => {
    const kind = isBounded(streamRequest) ? "poll" : "stream";
    const client = { visitor, kind } as const;
    const stream = openEventStream(responses, client, { ...streamRequest, bus, from, format, warning });
    // A client that has the head of the response must not miss an event.
    let position: Position | undefined;
    await waitAtMost(READY_TIMEOUT_MS, stream.ready.then((first) => position = first));
    return createStreamResponse(stream, format, position);
  };

  // The header is newer: a browser sends it when it reconnects to a URL that already has the parameter.
  const lastId = decodeHeader(headers["Last-Event-ID"] ?? "") || query.lastEventId || undefined;
  try {
    // A bus in another process would refuse it too late, when the stream has begun.
    if (lastId === NO_POSITION) {
      throw createPublicError(
        "unsupported",
        "Last-Event-ID has no position to resume from: the event was a retained one, or the bus keeps no events",
      );
    }
    return await open(lastId === undefined ? streamRequest.from : { after: lastId });
  } catch (error) {
    if (!(error instanceof BusError) || lastId === undefined) throw error;
    // An EventSource does not reconnect after a refusal. So begin anew, and report that some may be
    // missing.
    return await open(
      streamRequest.from === "retained" ? "retained" : "now",
      `events may have been missed: ${formatPublicError(error, responses.log)}`,
    );
  }
}

/** Checks each filter, and yields between turns. */
async function checkMaySubscribeAll(visitor: Visitor, filters: readonly string[]): Promise<void> {
  for (const filter of filters) {
    if (isTurnOver()) await waitForTurn();
    visitor.checkSubscribe(filter);
  }
}

/** Whether the stream ends by itself. The client may then ask again, so it counts as a `poll`. */
function isBounded({ until, waitMs, limit }: StreamRequest): boolean {
  return until !== undefined || waitMs !== undefined || limit !== Infinity;
}

async function resolveStreamFormat({ format, encoding }: StreamRequest, bus: RawBus): Promise<StreamFormat> {
  if (format === "cloudevents") return createCloudEventFormat(await getCloudEventSource(bus));
  return STREAM_FORMATS[encoding][format];
}

function createStreamResponse(
  stream: EventStream,
  { contentType }: StreamFormat,
  position: Position | undefined,
): Response {
  return new Response(stream.body, {
    headers: {
      "content-type": declareUtf8(contentType),
      ...STREAM_HEADERS,
      // In percent-encoding, so that it can follow `after=` in a URL.
      ...position === undefined ? {} : { "ollie-position": encodeURIComponent(position) },
    },
  });
}

/** The formats of events: Server-Sent Events, and two with a JSON object on each line. */
type StreamFormatName = Output<typeof FORMAT>;

/**
 * A request for a stream.
 */
export interface StreamRequest extends StreamSelection {
  /** The format of the events. */
  readonly format: StreamFormatName;
  /** The encoding of the payloads. */
  readonly encoding: PayloadEncoding;
}

/** Formats by their media types. */
const FORMATS: ReadonlyMap<string, StreamFormatName> = new Map([
  ["text/event-stream", "sse"],
  ...NDJSON_TYPES.map((type) => [type, "ndjson"] as const),
  [CLOUD_EVENT_TYPE, "cloudevents"],
]);

/**
 * Combines the parameters of a request.
 *
 * @throws {HttpError} If the period is invalid, or two parameters contradict each other.
 * @throws {FilterError} If one of the filters is not a filter.
 */
function resolveStreamRequest(
  request: Request,
  query: Input<typeof SUBSCRIBE_MANY>["query"],
  filter: string | undefined,
): StreamRequest {
  const { topic = [], wait, limit = Infinity } = query;
  const filters = filter === undefined ? topic : [filter, ...topic];
  if (filters.length === 0) throw new HttpError(400, "the filter is missing; write /sub/FILTER or /sub?topic=FILTER");
  const { from, until } = parsePeriod({
    get: (name) => name === "before" ? undefined : query[name],
    refuse: (message) => new HttpError(400, message),
  });
  if (until !== undefined && wait !== undefined) {
    throw new HttpError(400, "until= and wait= both say where to end; use one of them");
  }
  checkPeriod(from, until);
  return {
    filters: toFilterList(filters.map(unescapeProgramFilter)),
    from: from ?? "now",
    until: wait === 0 ? "now" : until,
    limit,
    waitMs: wait ? wait * 1000 : undefined,
    format: negotiateFormat(request, query),
    encoding: query.payload,
  };
}

/**
 * Finds the format that a client asks for: by `format=`, else by its `Accept`.
 *
 * @returns `sse` if neither names a format of the hub
 * @throws {HttpError} If `payload=` does not apply to the format.
 */
export function negotiateFormat(
  request: Request,
  { format, payload = "auto" }: { readonly format?: StreamFormatName; readonly payload?: PayloadEncoding },
): StreamFormatName {
  const accepted = (request.headers.get("accept") ?? "").split(",").map(parseMediaType);
  format ??= accepted.map((type) => FORMATS.get(type)).find((name) => name !== undefined) ?? "sse";
  if (payload === "auto" || format !== "cloudevents") return format;
  throw new HttpError(400, "cannot apply payload= to CloudEvents: they have their own encoding; use format=ndjson");
}

/** Refuses a stream that could have no event. */
function checkPeriod(from: StartPosition | undefined, until: RawSubscribeOptions["until"]): void {
  if (until === undefined) return;
  // Read the clock once, since it can go back.
  const now = formatTime(systemClock());
  const end = until === "now" ? now : until.before;
  const begin = from === undefined || from === "now"
    ? now
    : typeof from === "object" && "since" in from
    ? from.since
    : "";
  if (begin < end) return;
  throw new HttpError(400, "the stream would end before it begins; say where to begin with replay=, since= or after=");
}
