/**
 * `GET /last/TOPIC`: the last event of a topic. A client that has it already can wait for the next one.
 *
 * A payload may be a web page that an untrusted client has published. So no browser runs its scripts, and no page of another
 * site can load it.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../async/event_loop.ts";
import { checkMaySubscribe } from "../../auth/client_access.ts";
import type { Bus, SubscribeOptions, Subscription } from "../../bus/bus.ts";
import { REJECT } from "../../bus/subscription/subscription.ts";
import { BusError } from "../../errors/bus_error.ts";
import { formatPublicError } from "../../errors/public_error.ts";
import { type BusEvent, type EventKey, isNewer } from "../../event/event.ts";
import { checkTopic } from "../../event/topic.ts";
import { sizedResponse } from "../../http/app.ts";
import { contentTypeOf, responseHeadersOf } from "../../http/event_message.ts";
import { HttpError } from "../../network/http_error.ts";
import { millisecondsOf } from "../../time/clock.ts";
import { CLOUD_EVENT_TYPE, cloudEventOf, cloudEventSource } from "./cloud_event.ts";
import { formatOf, MAX_WAIT_SECONDS, parametersOf, type RequestContext } from "./stream.ts";

/**
 * The types that a payload must not have in a browser. The dashboard may load scripts from its own origin, and an event
 * must not be one of them. The parts of a `multipart/x-mixed-replace` have headers of their own, by which Firefox sets
 * cookies.
 */
const UNSAFE_TYPE = /(?:java|ecma|j|live)script|x-mixed-replace/i;

/** Keeps a browser from running a payload, and other sites from loading it. */
export const PAYLOAD_SECURITY = {
  "content-security-policy": "default-src 'none'; sandbox",
  "cross-origin-resource-policy": "same-origin",
};

/**
 * Responds to a request for the last event of a topic.
 *
 * @param request a `GET`, with `If-None-Match` and `Prefer: wait=SECONDS` if the client waits for the next event
 * @param topic of the event
 * @param context the hub and the client
 * @throws {HttpError} If there is no event, it cannot be read, or the client may not read it.
 * @throws {TopicError} If the topic breaks a rule.
 */
export async function lastEventResponse(
  request: Request,
  topic: string,
  { address, bus, access: before, accessNow, responses }: RequestContext,
): Promise<Response> {
  checkTopic(topic);
  checkMaySubscribe(before, topic);
  const asCloudEvent = formatOf(request, parametersOf(request, ["format"])) === "cloudevents";
  const known = request.headers.get("if-none-match");
  const waitMs = waitOf(request.headers);
  const stored = await lastEvent(bus, topic);
  // The permissions may have changed meanwhile.
  const access = await accessNow();
  checkMaySubscribe(access, topic);
  const mayReceive = ({ payload }: BusEvent) => access?.mayReceive(topic, payload) ?? true;
  const last = stored !== undefined && mayReceive(stored) ? stored : undefined;
  const isNews = last !== undefined && !isKnown(last, known);
  const next = isNews || waitMs === 0 ? undefined : await responses.wait(
    { request, access, address, kind: "poll", filters: [topic], mayRead: (changed) => changed.maySubscribe(topic) },
    waitMs,
    (signal) =>
      nextEvent(bus, topic, (event) => (last === undefined || isNewer(event, last)) && mayReceive(event), signal),
  );
  const event = next ?? last;
  if (event === undefined) throw new HttpError(404, `there is no event of ${JSON.stringify(topic)} on this bus`);
  if (isKnown(event, known)) return new Response(null, { status: 304, headers: validatorsOf(event, asCloudEvent) });
  const source = asCloudEvent ? await cloudEventSource(bus) : undefined;
  // Thousands of clients may have waited for the same large event.
  if (isTurnOver()) await yieldToEventLoop();
  return eventResponse(event, source);
}

/** Finds the last event that is stored. */
async function lastEvent(bus: Bus, topic: string): Promise<BusEvent | undefined> {
  let last: BusEvent | undefined;
  for await (const event of subscribe(bus, topic, { until: "now" })) {
    if (last === undefined || isNewer(event, last)) last = event;
  }
  return last;
}

/** Waits for an event that the client wants. */
async function nextEvent(
  bus: Bus,
  topic: string,
  isWanted: (event: BusEvent) => boolean,
  signal: AbortSignal,
): Promise<BusEvent | undefined> {
  // It may have come since the last one was read.
  for await (const event of subscribe(bus, topic, { signal })) {
    if (isWanted(event)) return event;
  }
}

function subscribe(bus: Bus, topic: string, options: Pick<SubscribeOptions, "until" | "signal">): Subscription {
  try {
    return bus.subscribe(topic, { from: "latest", ...options, ...REJECT });
  } catch (error) {
    // The bus keeps no events.
    throw error instanceof BusError ? new HttpError(404, formatPublicError(error), {}, { cause: error }) : error;
  }
}

/**
 * Formats an event as a response.
 *
 * @param event any event
 * @param source of the CloudEvent, if the response is to be one
 */
export function eventResponse(event: BusEvent, source?: string): Response {
  const headers = { ...PAYLOAD_SECURITY, ...validatorsOf(event, source !== undefined) };
  if (source !== undefined) {
    return sizedResponse(cloudEventOf(event, source), {
      headers: { ...headers, "content-type": `${CLOUD_EVENT_TYPE}; charset=utf-8` },
    });
  }
  const { "content-type": declared, ...others } = responseHeadersOf(event.headers);
  const type = declared || (contentTypeOf(event.payload) ?? "application/octet-stream");
  return sizedResponse(event.payload, {
    headers: { ...others, ...headers, "content-type": UNSAFE_TYPE.test(type) ? "text/plain; charset=utf-8" : type },
  });
}

/** Returns the cache validators for conditional requests. */
function validatorsOf({ id, time }: EventKey, asCloudEvent: boolean): Record<string, string> {
  return {
    // A strong tag would say that the bytes are those of the payload.
    "etag": `${asCloudEvent ? "W/" : ""}"${tagOf(id)}"`,
    "last-modified": new Date(millisecondsOf(time)).toUTCString(),
    "ollie-time": time,
    "cache-control": "private, no-cache",
    "vary": "accept",
  };
}

/** Percent-encodes the characters that an ETag cannot contain. */
function tagOf(id: string): string {
  return id.toWellFormed().replace(/[^\x21\x23-\x7e]/gu, encodeURIComponent);
}

/** Whether an `If-None-Match` names the event. */
function isKnown({ id }: EventKey, known: string | null): boolean {
  if (known === null) return false;
  return known.trim() === "*" || Array.from(known.matchAll(/"([^"]*)"/g), ([, tag]) => tag).includes(tagOf(id));
}

/** Reads how long the client prefers to wait, in milliseconds: RFC 7240. */
function waitOf(headers: Headers): number {
  const [, seconds = "0"] = /(?:^|[,;\s])wait\s*=\s*"?(\d+)/i.exec(headers.get("prefer") ?? "") ?? [];
  return Math.min(Number(seconds), MAX_WAIT_SECONDS) * 1000;
}
