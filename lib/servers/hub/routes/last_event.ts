/**
 * `GET /last/TOPIC`: the last event of a topic. A client that has it already can wait for the next one.
 *
 * A payload may be a web page that an untrusted client has published. So no browser runs its scripts, and no page of
 * another site can load it.
 *
 * @module
 */
import { isUtf8 } from "node:buffer";
import type { RawBus } from "../../../core/bus/bus.ts";
import { REJECT_ON_LOSS } from "../../../core/bus/subscription/subscription.ts";
import { type EventKey, isNewer, type RawEvent } from "../../../core/event/event.ts";
import { isTurnOver, waitForTurn } from "../../../platform/async/fair_share.ts";
import { HttpError } from "../../../platform/network/http_error.ts";
import { parseEpochMs } from "../../../platform/time/clock.ts";
import { createSizedResponse, declareUtf8 } from "../../http/app.ts";
import { detectContentType, parseMediaType, toResponseHeaders } from "../../http/event_message.ts";
import { matchesEntityTag } from "../../http/static_file.ts";
import { CLOUD_EVENT_TYPE, type GET_LAST_EVENT, MAX_WAIT_SECONDS } from "../api/events.ts";
import type { Input } from "../api/operation.ts";
import { encodeCloudEvent, getCloudEventSource } from "./cloud_event.ts";
import { negotiateFormat, type RequestContext } from "./stream.ts";

/**
 * The types that a payload must not have in a browser. The dashboard may load scripts from its own origin, and an event
 * must not be one of them. The parts of a `multipart/x-mixed-replace` have headers of their own, by which Firefox sets
 * cookies.
 */
const UNSAFE_TYPE = /(?:java|ecma|j|live)script|x-mixed-replace/i;

/** Keeps a browser from running a payload, and other sites from loading it. */
export const PAYLOAD_SECURITY_HEADERS = {
  "content-security-policy": "default-src 'none'; sandbox",
  "cross-origin-resource-policy": "same-origin",
};

/**
 * Responds to a request for the last event of a topic.
 *
 * @throws {HttpError} If there is no event.
 * @throws {BusError} If it cannot be read, or the client may not read it.
 */
export async function serveLastEvent(
  { request, bus, visitor, responses }: RequestContext,
  { params: { topic }, query, headers }: Input<typeof GET_LAST_EVENT>,
): Promise<Response> {
  visitor.checkSubscribe(topic);
  const asCloudEvent = negotiateFormat(request, query) === "cloudevents";
  const ifNoneMatch = headers["If-None-Match"];
  const waitMs = parsePreferWait(headers.Prefer);
  const stored = await findLastEvent(bus, topic);
  // The permissions may have changed meanwhile.
  await visitor.refresh();
  visitor.checkSubscribe(topic);
  const mayReceive = ({ payload }: RawEvent) => visitor.mayReceive(topic, payload);
  const last = stored !== undefined && mayReceive(stored) ? stored : undefined;
  const isModified = last !== undefined && !matchesEtag(last, ifNoneMatch);
  const client = { request, visitor, kind: "poll", filters: [topic] } as const;
  const next = isModified || waitMs === 0 ? undefined : await responses.waitForEvent(client, waitMs, async (signal) => {
    // The subscription replays the latest event, so an event published since `findLastEvent` returned is not missed.
    for await (const event of bus.subscribe(topic, { from: "latest", signal, ...REJECT_ON_LOSS })) {
      if ((last === undefined || isNewer(event, last)) && mayReceive(event)) return event;
    }
  });
  const event = next ?? last;
  if (event === undefined) throw new HttpError(404, `there is no event of ${JSON.stringify(topic)} on this bus`);
  if (matchesEtag(event, ifNoneMatch)) {
    return new Response(null, { status: 304, headers: createCacheHeaders(event, asCloudEvent) });
  }
  const source = asCloudEvent ? await getCloudEventSource(bus) : undefined;
  // Thousands of clients may have waited for the same large event.
  if (isTurnOver()) await waitForTurn();
  return createEventResponse(event, source);
}

/** Finds the last event that is stored. */
async function findLastEvent(bus: RawBus, topic: string): Promise<RawEvent | undefined> {
  let last: RawEvent | undefined;
  for await (const event of bus.subscribe(topic, { from: "latest", until: "now", ...REJECT_ON_LOSS })) {
    if (last === undefined || isNewer(event, last)) last = event;
  }
  return last;
}

/**
 * Formats an event as a response.
 *
 * @param source if given, the response is a CloudEvent with this source
 */
export function createEventResponse(event: RawEvent, source?: string, added?: Record<string, string>): Response {
  const headers = { ...added, ...PAYLOAD_SECURITY_HEADERS, ...createCacheHeaders(event, source !== undefined) };
  if (source !== undefined) {
    return createSizedResponse(encodeCloudEvent(event, source), {
      headers: { ...headers, "content-type": declareUtf8(CLOUD_EVENT_TYPE) },
    });
  }
  const eventHeaders = toResponseHeaders(event.headers);
  return createSizedResponse(event.payload, {
    headers: { ...eventHeaders, ...headers, "content-type": resolveContentType(event.payload, eventHeaders) },
  });
}

/** Returns the `Content-Type` of a payload. A text in UTF-8 gets its charset, unless its publisher has named one. */
function resolveContentType(payload: Uint8Array, headers: Readonly<Record<string, string>>): string {
  const type = headers["content-type"] || (detectContentType(payload) ?? "application/octet-stream");
  if (UNSAFE_TYPE.test(type)) return declareUtf8("text/plain");
  const mediaType = parseMediaType(type);
  // A CloudEvent's type is one of its attributes. So change it only for `text/*`, whose default is not UTF-8.
  const isText = mediaType.startsWith("text/") || (/(?:json|xml|yaml)$/.test(mediaType) && !("ce-type" in headers));
  return isText && !/charset=/i.test(type) && isUtf8(payload) ? declareUtf8(type) : type;
}

/** Returns the cache validators for conditional requests. */
function createCacheHeaders({ id, time }: EventKey, asCloudEvent: boolean): Record<string, string> {
  return {
    // A strong tag would say that the bytes are those of the payload.
    "etag": `${asCloudEvent ? "W/" : ""}"${encodeEtag(id)}"`,
    "last-modified": new Date(parseEpochMs(time)).toUTCString(),
    "ollie-time": time,
    "cache-control": "private, no-cache",
    "vary": "accept",
  };
}

/** Percent-encodes the characters that an ETag cannot contain. */
function encodeEtag(id: string): string {
  return id.toWellFormed().replace(/[^\x21\x23-\x7e]/gu, encodeURIComponent);
}

/** Whether an `If-None-Match` names the event. */
function matchesEtag({ id }: EventKey, ifNoneMatch: string | undefined): boolean {
  return matchesEntityTag(encodeEtag(id), ifNoneMatch);
}

/** Reads how long the client prefers to wait, in milliseconds: RFC 7240. */
function parsePreferWait(prefer = ""): number {
  const [, seconds = "0"] = /(?:^|[,;\s])wait\s*=\s*"?(\d+)/i.exec(prefer) ?? [];
  return Math.min(Number(seconds), MAX_WAIT_SECONDS) * 1000;
}
