/**
 * Reads the event that a `POST /pub/TOPIC` publishes: its body, its headers, and its idempotency key. It verifies the
 * signature of a webhook.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type { BatchEvent, RawPublishOptions } from "../../../core/bus/bus.ts";
import type { Capabilities } from "../../../core/bus/capabilities.ts";
import { loadCronSchedule } from "../../../core/bus/publish/cron_schedule.ts";
import { limitDeduplication } from "../../../core/bus/publish/options.ts";
import { resolveRecurrence } from "../../../core/bus/publish/recurrence.ts";
import { adaptTextMark, type EventHeaders, markText, TEXT_MARK } from "../../../core/event/event.ts";
import { normalizeHeaders } from "../../../core/event/headers.ts";
import { checkTopic, TopicError } from "../../../core/event/topic.ts";
import { tryDecodeUtf8 } from "../../../platform/encoding/bytes.ts";
import { HttpError } from "../../../platform/network/http_error.ts";
import { readHeaderToken, readUrlToken } from "../../../protocols/credentials.ts";
import type { Visitor } from "../../auth/visitor.ts";
import { readDeliveryId, type WebhookScheme } from "../../auth/webhook_signature.ts";
import { type BodyLimits, parseMediaType, readBody, toEventHeaders } from "../../http/event_message.ts";
import { CLOUD_EVENT_TYPE, type PUBLISH } from "../api/events.ts";
import type { Input } from "../api/operation.ts";
import { type CloudEventParts, decodeAttribute, parseCloudEvent } from "./cloud_event.ts";
import { parseQueryOptions, QUERY_OPTIONS } from "./publish_query.ts";
import { extractQuery, extractWebhookHeaders, isWebhookRequest, QUERY_HEADER } from "./webhook_headers.ts";
import "../../../platform/time/register_croner.ts";

/** The parameters of a request. Without a topic in the path, the type of the CloudEvent is the topic. */
export type PublishInput = Omit<Input<typeof PUBLISH>, "params"> & { readonly params?: { readonly topic: string } };

/** Options of {@linkcode readPublishRequest}. */
export interface ReadPublishOptions extends BodyLimits {
  /** The capabilities of the hub's bus. */
  readonly capabilities: Capabilities;
  /** Decides what the client may do. */
  readonly visitor: Visitor;
}

/** Maximum characters of a delivery id. With the topic and the client's name, it must fit in an idempotency key. */
const MAX_DELIVERY_ID_LENGTH = 256;

/** Time for which a delivery id is remembered. Senders of webhooks retry for a little more than three days. */
const DELIVERY_KEY_FOR_MS = 4 * 24 * 60 * 60 * 1000;

/**
 * Reads a request to publish an event.
 *
 * @param request a `POST` request
 * @throws {HttpError} If the event cannot be published, or its body does not arrive.
 * @throws {BusError} If the client may not publish on the topic in the path.
 */
export async function readPublishRequest(
  request: Request,
  { params, query, headers: { "Idempotency-Key": idempotencyKey } }: PublishInput,
  options: ReadPublishOptions,
): Promise<BatchEvent> {
  const { visitor, capabilities } = options;
  // Deno sorts the headers for each pass over them.
  const fields = [...request.headers];
  const isWebhook = isWebhookRequest(request, fields);
  const { headers: optionHeaders, ...timing } = parseQueryOptions(query);
  // Refuse at once a topic that no signature would allow.
  if (params !== undefined) visitor.checkPublish(params, true);
  const contentType = request.headers.get("content-type") ?? "";
  const isStructured = isCloudEvent(contentType);
  let verifiedScheme: WebhookScheme | undefined;
  const body = await readBody(request, visitor, options, async (sent) => {
    await visitor.refresh();
    verifiedScheme = await visitor.verifySignature(request.headers, sent);
  });
  // On a hub without tokens, `?token=any` is not a secret, and a value such as "Germany" must stay.
  const token = visitor.name === undefined ? undefined : readUrlToken(request) || readHeaderToken(request);
  // A webhook also keeps the options, since its sender may sign the URL.
  const sentQuery = extractQuery(request.url, token, isWebhook ? [] : QUERY_OPTIONS);
  const sent = isWebhook
    ? extractWebhookHeaders(fields, sentQuery, token, verifiedScheme !== undefined)
    : { ...toEventHeaders(fields), ...sentQuery !== "" && { [QUERY_HEADER]: sentQuery } };
  const { payload, headers } = isStructured
    ? mergeCloudEventHeaders(sent, parseCloudEvent(body, contentType))
    : { payload: body, headers: sent };
  const resolvedTopic = params?.topic ?? parseCloudEventTopic(headers["ce-type"]);
  const deliveryId = isWebhook ? readDeliveryId(request.headers, verifiedScheme) : undefined;
  // If the id is signed, a captured request must not become a new event by a change of its unsigned query.
  const identifyingUrl = verifiedScheme?.timestampHeader === undefined ? request.url : undefined;
  const deliveryKey = deliveryId && await computeDeliveryKey(deliveryId, identifyingUrl, body);
  const deduplication = deliveryKey === undefined
    ? { key: idempotencyKey }
    : toDeduplicationOptions(resolvedTopic, deliveryKey, timing.due !== undefined, capabilities);
  const recurrence = resolveRecurrence(resolvedTopic, timing);
  if (recurrence !== undefined) await loadCronSchedule(resolvedTopic, recurrence);
  if (recurrence !== undefined && (deliveryId ?? verifiedScheme) !== undefined) {
    throw new HttpError(
      400,
      "cannot publish a webhook on a schedule: each delivery is published once; remove ollie-cron=",
    );
  }
  const marked = contentType === TEXT_MARK ? markText(tryDecodeUtf8(body), headers) : headers;
  const validHeaders = normalizeHeaders(resolvedTopic, { ...marked, ...optionHeaders });
  const content = adaptTextMark({ payload, headers: validHeaders }, capabilities);
  const requested = { headers: content.headers, ...deduplication, ...timing, ...recurrence };
  // The sender of a webhook cannot leave out its id.
  const supported = isWebhook ? limitDeduplication(requested, capabilities) : requested;
  await visitor.refresh();
  return { topic: resolvedTopic, payload: content.payload, options: supported };
}

/**
 * Returns the text by which a retry is recognized. The id alone is not enough: GitHub sends the same one to each hook
 * that watches a repository. A sender that changes the body of a retry gets a second event, which is better than a loss.
 */
async function computeDeliveryKey(deliveryId: string, url: string | undefined, body: Uint8Array): Promise<string> {
  if (deliveryId.length > MAX_DELIVERY_ID_LENGTH) {
    throw new HttpError(400, `the delivery id has more than ${MAX_DELIVERY_ID_LENGTH} characters; send a shorter one`);
  }
  // Each parameter counts, since one that is dropped as a credential may be data. A user may have several tokens.
  const query = url === undefined ? new URLSearchParams() : new URL(url).searchParams;
  query.delete("token");
  const digest = await crypto.subtle.digest("SHA-256", Buffer.concat([Buffer.from(`${query}\n`), body]));
  // 128 bits keep the key short, and a store hashes only a long one.
  return `${deliveryId} ${Buffer.from(digest, 0, 16).toString("base64url")}`;
}

/** Returns the options with which a bus publishes a webhook once, however often its sender retries. */
function toDeduplicationOptions(
  topic: string,
  key: string,
  isDelayed: boolean,
  { lastingKeys }: Capabilities,
): RawPublishOptions {
  if (!isDelayed) return { key, keyForMs: lastingKeys ? DELIVERY_KEY_FOR_MS : undefined };
  // With a key, a retry would move the schedule, or add another with a new due time.
  return { producer: { id: `${topic} ${key}`, sequence: 0, oldest: 0 } };
}

/** Whether the body is a CloudEvent in structured mode. */
function isCloudEvent(contentType: string): boolean {
  const type = parseMediaType(contentType);
  if (type === CLOUD_EVENT_TYPE) return true;
  if (!type.startsWith("application/cloudevents")) return false;
  throw new HttpError(415, `this hub does not read ${type}; send one event as ${CLOUD_EVENT_TYPE}`);
}

/**
 * Adds the attributes of a CloudEvent to the headers that were sent with it. Only the attributes in its JSON count, so
 * `ce-` headers are dropped.
 */
function mergeCloudEventHeaders(sent: EventHeaders, { payload, headers }: CloudEventParts): CloudEventParts {
  const others = Object.entries(sent).filter(([name]) => name !== "content-type" && !name.startsWith("ce-"));
  return { payload, headers: { ...Object.fromEntries(others), ...headers } };
}

/** Returns the topic of a CloudEvent that was sent without one. */
function parseCloudEventTopic(type: string | undefined): string {
  if (type === undefined) {
    throw new HttpError(
      400,
      "the topic is missing; write /pub/TOPIC, or send a CloudEvent whose type is the topic, " +
        "or a batch as application/x-ndjson",
    );
  }
  const topic = decodeAttribute(type);
  try {
    checkTopic(topic);
  } catch (error) {
    if (!(error instanceof TopicError)) throw error;
    throw new HttpError(400, `the type of this CloudEvent is not a topic; write /pub/TOPIC: ${error.message}`);
  }
  return topic;
}
