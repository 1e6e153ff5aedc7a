/**
 * The path `/later`: lists the delayed and the recurring events of the hub's bus, and cancels them. A client with a
 * restricted token has only its own, and cannot discover that others exist.
 *
 * @module
 */
import { type DelayedEvent, type DelayedEvents, formatDelayedJson } from "../../../core/bus/delayed.ts";
import { type EventParts, toUtf8Payload } from "../../../core/event/event.ts";
import { PUBLISHED_BY } from "../../../core/event/headers.ts";
import { compileFilter, isLiteral } from "../../../core/filter/filter.ts";
import { isTurnOver, LARGE_MESSAGE_BYTES, waitForTurn } from "../../../platform/async/fair_share.ts";
import { Semaphore } from "../../../platform/async/semaphore.ts";
import { encodeBase64 } from "../../../platform/encoding/base64.ts";
import { concatBytes, decodePreview, tryDecodeUtf8 } from "../../../platform/encoding/bytes.ts";
import { HttpError } from "../../../platform/network/http_error.ts";
import type { DelayedPage, DelayedPageQuery, DelayedSummary } from "../../../protocols/hub/delayed_page.ts";
import { createUncachedResponse } from "../../http/app.ts";
import {
  CANCEL_DELAYED,
  type DELAYED_DETAILS,
  type DELAYED_PAGE,
  GET_DELAYED,
  GET_DELAYED_PAGE,
  LIST_DELAYED,
} from "../api/events.ts";
import { compileSearch, listMissingTerms, listSpellings, omitIdTerms } from "../search.ts";
import { createTypedResponse, type Router } from "./router.ts";
import type { RequestContext } from "./stream.ts";

/** Number of events that a list formats, or a search checks, in one step. */
const EVENTS_PER_PART = 64;

/** Maximum number of events that a store skips, since it does so in one step. */
const MAX_RANGE_OFFSET = 10_000;

/** Adds the routes of `/later`. */
export function addDelayedRoutes(router: Router): void {
  router.add(LIST_DELAYED, listDelayed);
  router.add(GET_DELAYED_PAGE, async (context, { query }) => {
    const page = await readPage(context, query);
    return createTypedResponse<typeof DELAYED_PAGE>(page);
  });
  router.add(GET_DELAYED, (context, { query }) => readDelayed(context, query.id));
  router.add(CANCEL_DELAYED, async (context, { query: { id, topic, key } }) => {
    if (id !== undefined && (topic ?? key) === undefined) await cancelById(context, id);
    else if (id === undefined && topic !== undefined && key !== undefined) await cancelByKey(context, topic, key);
    else throw new HttpError(400, "cannot cancel a delayed event: name it by id=ID, or by topic=TOPIC&key=KEY");
    return new Response(null, { status: 204 });
  });
}

/** Encodes the list in parts, since it may have tens of megabytes. */
async function listDelayed(context: RequestContext): Promise<Response> {
  const events = await listVisibleEvents(context);
  const encoder = new TextEncoder();
  const parts = [encoder.encode("[")];
  for (let at = 0; at < events.length; at += EVENTS_PER_PART) {
    if (isTurnOver()) await waitForTurn();
    const json = events.slice(at, at + EVENTS_PER_PART).map(formatDelayedJson).join();
    parts.push(encoder.encode(at === 0 ? json : `,${json}`));
  }
  return createUncachedResponse(concatBytes([...parts, encoder.encode("]\n")]), "application/json");
}

async function readDelayed(context: RequestContext, id: string): Promise<Response> {
  const event = await readVisibleEvent(context, id);
  if (event === undefined) throw createNotFoundError("read", id);
  const { time, topic, payload, headers, via } = event;
  return createTypedResponse<typeof DELAYED_DETAILS>({
    id,
    time,
    topic,
    payload_base64: encodeBase64(payload),
    headers,
    via,
  });
}

function createNotFoundError(verb: string, id: string): HttpError {
  return new HttpError(
    404,
    `cannot ${verb} ${JSON.stringify(id)}: no delayed event has this id; GET /later lists the ids`,
  );
}

async function cancelById(context: RequestContext, id: string): Promise<void> {
  const mayCancel = !context.visitor.isRestricted || await readVisibleEvent(context, id) !== undefined;
  if (!mayCancel || !await requireDelayedEvents(context).cancel(id)) throw createNotFoundError("cancel", id);
}

async function cancelByKey(context: RequestContext, topic: string, key: string): Promise<void> {
  requireDelayedEvents(context);
  if (await context.visitor.cancelSchedule(topic, key)) return;
  const reason = "you have no delayed event with this topic and key; GET /later lists the ids";
  throw new HttpError(404, `cannot cancel ${JSON.stringify(key)} of ${JSON.stringify(topic)}: ${reason}`);
}

async function readPage(context: RequestContext, query: DelayedPageQuery): Promise<DelayedPage> {
  const { events, ...counts } = await readRange(context, query) ?? await searchEvents(context, query);
  const summaries: DelayedSummary[] = [];
  // One at a time, since each payload may have 10 MiB.
  for (const event of events) summaries.push(await summarizeEvent(context, event));
  return { ...counts, events: summaries };
}

/** Lets the store find a page, if the client wants no events left out. Each open dashboard polls such a page. */
async function readRange(context: RequestContext, query: DelayedPageQuery) {
  if (query.topic !== "" || query.search || query.offset > MAX_RANGE_OFFSET || context.visitor.isRestricted) {
    return undefined;
  }
  const range = await requireDelayedEvents(context).listRange?.(query);
  return range && { ...range, matching: query.kind === "all" ? range.delayed + range.recurring : range[query.kind] };
}

async function searchEvents(context: RequestContext, { kind, topic, search = "", offset, limit }: DelayedPageQuery) {
  const patterns = compileSearch(search);
  const matchesTopic = isLiteral(topic) ? (other: string) => other.includes(topic) : compileFilter(topic);
  const isWanted = (event: DelayedEvent) =>
    (kind === "all" || (kind === "recurring") === (event.cron !== undefined)) && matchesTopic(event.topic);
  // A store on another machine needs a round trip for each payload. So small ones are read together.
  const reads = new Semaphore(LARGE_MESSAGE_BYTES);
  const hasTerms = (event: DelayedEvent) =>
    patterns.length === 0 || reads.run(() => hasSearchTerms(context, event, patterns), event.size);
  const visible = await listVisibleEvents(context);
  const found: DelayedEvent[] = [];
  for (let at = 0; at < visible.length && !context.request.signal.aborted; at += EVENTS_PER_PART) {
    if (isTurnOver()) await waitForTurn();
    const part = visible.slice(at, at + EVENTS_PER_PART).filter(isWanted);
    const results = await Promise.all(part.map(hasTerms));
    found.push(...part.filter((_, index) => results[index]));
  }
  const delayed = visible.filter(({ cron }) => cron === undefined).length;
  const events = found.slice(offset, offset + limit);
  return { delayed, recurring: visible.length - delayed, matching: found.length, events };
}

async function hasSearchTerms(
  context: RequestContext,
  event: DelayedEvent,
  patterns: readonly RegExp[],
): Promise<boolean> {
  const missing = await listMissingTerms(omitIdTerms(patterns, event.id), [
    event.topic,
    event.key,
    event.cron,
    event.timeZone,
  ]);
  if (missing.length === 0) return true;
  if (isTurnOver()) await waitForTurn();
  if (context.request.signal.aborted) return false;
  const { payload, headers } = await readVisibleEvent(context, event.id) ?? {};
  const text = payload && tryDecodeUtf8(toUtf8Payload(payload, headers));
  return (await listMissingTerms(missing, listSpellings(text))).length === 0;
}

async function summarizeEvent(context: RequestContext, event: DelayedEvent): Promise<DelayedSummary> {
  const { id, time, topic, key, cron, timeZone: tz } = event;
  const { payload, headers } = await readVisibleEvent(context, id) ?? {};
  const content = payload && { size: payload.length, preview: decodePreview(toUtf8Payload(payload, headers)) };
  return { id, time, topic, key, cron, tz, author: headers?.[PUBLISHED_BY], ...content };
}

function listVisibleEvents(context: RequestContext): Promise<readonly DelayedEvent[]> {
  requireDelayedEvents(context);
  return context.visitor.listSchedules();
}

async function readVisibleEvent(context: RequestContext, id: string): Promise<EventParts | undefined> {
  const event = await requireDelayedEvents(context).read(id);
  return event && context.visitor.mayReadSchedule(event) ? event : undefined;
}

function requireDelayedEvents({ bus }: RequestContext): DelayedEvents {
  if (bus.later !== undefined) return bus.later;
  throw new HttpError(
    501,
    "the bus of this hub cannot list delayed events; serve a directory, a SQLite bus, or NATS",
  );
}
