/**
 * `POST /pub` with NDJSON: publishes an event for each line, and answers with a line for each.
 *
 * The hub reads the whole batch before it publishes. Most HTTP clients read no response while they send, so the answers
 * to an endless body would pile up in the hub.
 *
 * @module
 */
import type { BatchEvent, Published, RawBus } from "../../../core/bus/bus.ts";
import { MAX_BATCH_SIZE, type PublishResult } from "../../../core/bus/publish/batch.ts";
import { loadCronSchedule } from "../../../core/bus/publish/cron_schedule.ts";
import type { EventOptions } from "../../../core/bus/publish/fields.ts";
import {
  decodeEventLines,
  EventLineError,
  parseEventLine,
  removeHistory,
} from "../../../core/bus/publish/json_line.ts";
import { limitProducer, selectStripe } from "../../../core/bus/publish/options.ts";
import { resolveRecurrence } from "../../../core/bus/publish/recurrence.ts";
import { EVENT_OVERHEAD_BYTES } from "../../../core/bus/subscription/subscription.ts";
import { adaptTextMark } from "../../../core/event/event.ts";
import { normalizeHeaders } from "../../../core/event/headers.ts";
import { encodeTerminalSafeJson } from "../../../core/event/json.ts";
import { toPayloadBytes } from "../../../core/event/payload.ts";
import { checkTopic } from "../../../core/event/topic.ts";
import { isTurnOver, waitForTurn } from "../../../platform/async/fair_share.ts";
import { fitToWindow } from "../../../platform/async/semaphore.ts";
import { ERROR_CODE_HEADER } from "../../../platform/errors/bus_error.ts";
import { HttpError } from "../../../platform/network/http_error.ts";
import { toError } from "../../../platform/runtime/errors.ts";
import { measureEvent } from "../../auth/visitor.ts";
import { createUncachedResponse, toHttpError } from "../../http/app.ts";
import { createTooLargeError, parseMediaType, readBody, toEventHeaders } from "../../http/event_message.ts";
import { BATCH_SIZE_FACTOR, MAX_BATCH_EVENTS, NDJSON_TYPES } from "../api/events.ts";
import type { PublishInput, ReadPublishOptions } from "./publish.ts";
import { parseQueryOptions } from "./publish_query.ts";

/** Maximum bytes of a payload that shares a batch. A full batch then has a mebibyte at most. */
const MAX_SHARED_BYTES = 4096;

/** Options of {@linkcode publishBatch}. The limits are those of one event. */
export interface BatchRequestOptions extends ReadPublishOptions {
  /** Counts bytes as waiting for the bus while `publish` runs. Rejects if too many wait. */
  readonly withReservation: (bytes: number, publish: () => Promise<Response>) => Promise<Response>;
  /** Publishes the events that the visitor has admitted. */
  readonly send: RawBus["publishBatch"];
  /** Receives internal errors. */
  readonly log: (message: string) => void;
  /** Receives the reason of the line that decides the status. */
  readonly onRefused: ((reason: string) => void) | undefined;
}

/** Whether a request to `/pub` is a batch. With `CE-Type`, the same body is the data of one CloudEvent. */
export function isBatch({ headers }: Request): boolean {
  return NDJSON_TYPES.includes(parseMediaType(headers.get("content-type"))) && !headers.has("ce-type");
}

/**
 * Publishes the lines of a request in order. A line that fails does not stop the others.
 *
 * @returns `{"id","time"}` or `{"error","code"}` for each line that is not blank. The status is the highest of all
 * lines, so a client retries a batch by the same rule as one event
 * @throws {HttpError | BusError} If the whole batch is refused. Then no event is published.
 */
export async function publishBatch(
  request: Request,
  { query, headers: { "Idempotency-Key": key } }: PublishInput,
  options: BatchRequestOptions,
): Promise<Response> {
  const requested = parseQueryOptions(query);
  const sentHeaders = toEventHeaders([...request.headers].filter(([name]) => name !== "content-type"));
  const headers = { ...sentHeaders, ...requested.headers };
  const defaults = { ...requested, headers, key };
  const body = await readBatchBody(request, options);
  const lines = splitLines(body, request.headers.get("content-type") ?? "");
  const inheritedBytes = measureEvent({ payload: "", options: { headers, key } });
  options.visitor.chargeRate(lines.length, body.length + lines.length * inheritedBytes);
  const bytes = body.length + lines.length * EVENT_OVERHEAD_BYTES;
  return await options.withReservation(bytes, () => publishLines(lines, defaults, options));
}

async function publishLines(
  lines: readonly string[],
  defaults: EventOptions,
  options: BatchRequestOptions,
): Promise<Response> {
  const { key } = defaults;
  let worstFailure: HttpError | undefined;
  let answers = "";
  const toFailure = (error: Error) => toHttpError(toReadFailure("the line", error), options.log);
  const batchSize = fitToWindow(MAX_BATCH_SIZE);
  for (let start = 0; start < lines.length; start += batchSize) {
    const group: (BatchEvent | HttpError)[] = [];
    for (const line of lines.slice(start, start + batchSize)) {
      if (isTurnOver()) await waitForTurn();
      const lineKey = key && `${key} line ${start + group.length + 1}`;
      group.push(await readLine(line, { ...defaults, key: lineKey }, options).catch(toFailure));
    }
    const events = group.filter((event): event is BatchEvent => !(event instanceof HttpError));
    const results = (await publishGroup(events, options).catch((error) => events.map(() => toError(error)))).values();
    for (const event of group) {
      // The batches have a result for each event that is not an error.
      const outcome = event instanceof HttpError ? event : results.next().value!;
      const result = outcome instanceof Error ? toFailure(outcome) : outcome;
      if (result instanceof HttpError && result.status > (worstFailure?.status ?? 0)) worstFailure = result;
      answers += formatAnswer(result);
    }
  }
  const status = worstFailure?.status ?? 200;
  const response = createUncachedResponse(encodeTerminalSafeJson(answers), "application/x-ndjson", status);
  if (worstFailure === undefined) return response;
  options.onRefused?.(worstFailure.message);
  response.headers.set(ERROR_CODE_HEADER, worstFailure.code);
  for (const [name, value] of Object.entries(worstFailure.headers)) response.headers.set(name, value);
  return response;
}

async function publishGroup(
  events: readonly BatchEvent[],
  { visitor, send }: BatchRequestOptions,
): Promise<PublishResult[]> {
  await visitor.refresh();
  // With a large event among them, each event is its own batch, since the hub's backpressure applies to whole batches.
  const isShared = events.every(({ payload }) => payload.length <= MAX_SHARED_BYTES);
  const batches = isShared ? [events] : events.map((event) => [event]);
  // No await between these calls: a batch could overtake those that wait under backpressure.
  return (await Promise.all(batches.map((batch) => visitor.publish(batch, { send, isCharged: true })))).flat();
}

async function readBatchBody(request: Request, limits: ReadPublishOptions): Promise<Uint8Array> {
  const maxBytes = BATCH_SIZE_FACTOR * limits.maxBytes;
  try {
    return await readBody(request, limits.visitor, { ...limits, maxBytes });
  } catch (error) {
    throw error instanceof HttpError && error.status === 413 ? createBatchLimitError(`${maxBytes} bytes`) : error;
  }
}

function createBatchLimitError(limit: string): HttpError {
  return new HttpError(413, `cannot publish the batch: it has more than ${limit}; split it`);
}

/** Returns the lines that are not blank. */
function splitLines(body: Uint8Array, contentType: string): string[] {
  let text: string;
  try {
    text = decodeEventLines(body, contentType);
  } catch (error) {
    throw toReadFailure("the batch", error);
  }
  const lines = Array.from(text.matchAll(/\S[^\n]*/g).take(MAX_BATCH_EVENTS + 1), ([line]) => line);
  if (lines.length > MAX_BATCH_EVENTS) throw createBatchLimitError(`${MAX_BATCH_EVENTS} events`);
  return lines;
}

async function readLine(line: string, defaults: EventOptions, options: BatchRequestOptions): Promise<BatchEvent> {
  const { capabilities, maxBytes } = options;
  const event = parseEventLine(line, defaults);
  const { topic, payload: sent, ...requested } = capabilities.headers ? event : removeHistory(event);
  checkTopic(topic);
  const content = adaptTextMark({ payload: sent, headers: requested.headers }, capabilities);
  const payload = toPayloadBytes(topic, content.payload);
  if (payload.length > maxBytes) throw createTooLargeError(maxBytes);
  const recurrence = resolveRecurrence(topic, requested);
  if (recurrence !== undefined) await loadCronSchedule(topic, recurrence);
  const headers = normalizeHeaders(topic, content.headers);
  const producer = limitProducer(topic, requested, capabilities);
  return {
    topic,
    payload,
    options: { ...requested, ...recurrence, headers, producer: producer && selectStripe(producer) },
  };
}

/** Returns the error for a client, if a part of its request is not an event. */
function toReadFailure<Failure>(part: string, error: Failure): Failure | HttpError {
  return error instanceof EventLineError ? new HttpError(400, `cannot read ${part}: ${error.message}`) : error;
}

function formatAnswer(result: Published | HttpError): string {
  const answer = result instanceof HttpError
    ? { error: result.message, code: result.code }
    : { id: result.id, time: result.time, duplicate: result.duplicate };
  return `${JSON.stringify(answer)}\n`;
}
