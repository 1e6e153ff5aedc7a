/**
 * The operations that publish and read events, and the forms that an event has in them.
 *
 * @module
 */
import type { DelayedEvent } from "../../../core/bus/delayed.ts";
import type { FieldName } from "../../../core/bus/publish/fields.ts";
import { MAX_KEY_CHARACTERS } from "../../../core/bus/publish/options.ts";
import { MAX_PRIORITY, PRIORITY_RANGE } from "../../../core/event/headers.ts";
import { PAYLOAD_ENCODINGS } from "../../../core/event/json.ts";
import { checkTopic } from "../../../core/event/topic.ts";
import { ERROR_CODES } from "../../../platform/errors/bus_error.ts";
import { DELAYED_KINDS, type DelayedPage, type DelayedSummary } from "../../../protocols/hub/delayed_page.ts";
import { DEFAULT_PAGE_EVENTS, MAX_PAGE_EVENTS } from "../../shared/history.ts";
import type { Operation } from "./operation.ts";
import {
  BINARY_CONTENT,
  COUNT,
  createCheckedName,
  createEnumParameter,
  createIntegerParameter,
  createList,
  createSecondsParameter,
  defineModel,
  describe,
  describeOptional,
  type Fields,
  SEARCH,
  TEXT_CONTENT,
  TIME,
  TIME_PARAMETER,
  WORD,
} from "./schemas.ts";
import * as v from "./valibot.ts";

/** The media type of one CloudEvent as JSON. */
export const CLOUD_EVENT_TYPE = "application/cloudevents+json";

/** The media types of JSON on lines. */
export const NDJSON_TYPES: readonly string[] = ["application/x-ndjson", "application/ndjson", "application/jsonl"];

/** How long a client may ask the hub to wait for an event, in seconds. */
export const MAX_WAIT_SECONDS = 300;

/** Returns the parameter for the time that a client waits for an answer or a job. */
export function describeWait(description: string) {
  const expected = `a number of seconds from 1 to ${MAX_WAIT_SECONDS}`;
  return v.optional(describe(createSecondsParameter(expected, 1, MAX_WAIT_SECONDS), description), 30);
}

/** The code of an error. */
export const ERROR_CODE = v.pipe(
  v.picklist(Object.keys(ERROR_CODES)),
  v.metadata({ ref: "ErrorCode", description: "The kind of a failure. A message may change; a code does not." }),
);

/** The fields that name an event. */
export const EVENT_HEAD = {
  id: describe(v.string(), "The opaque name of the event on its bus."),
  time: describe(TIME, "When the event was published: UTC, with nanoseconds.", "2026-12-01T08:00:00.000000000Z"),
  topic: describe(v.string(), "The topic of the event.", "order.new"),
};

/** The fields of an event on a line. */
export const EVENT_FIELDS = {
  ...EVENT_HEAD,
  payload: describeOptional(
    v.unknown(),
    "With `payload=auto`: a JSON value or a string, by the event's `content-type`, or else by its bytes. It is " +
      "`null` for bytes that are not text.",
    { n: 5 },
  ),
  payload_text: describeOptional(v.string(), "With `payload=text`: the payload, if it is text."),
  payload_base64: describeOptional(v.string(), "The payload in base64, unless another field has each of its bytes."),
  headers: describeOptional(v.record(v.string(), v.string()), "The headers of the event, with names in lower case."),
  original_time: describeOptional(TIME, "If the event is a copy, the time of its original."),
};

const POSITION = describeOptional(v.string(), "Pass the last position as `after` to resume after this line.");
const ATTRIBUTE = v.pipe(v.string(), v.nonEmpty());

/** The attributes that a CloudEvent must have. */
export const REQUIRED_ATTRIBUTES = v.object({
  specversion: v.literal("1.0"),
  id: describe(ATTRIBUTE, "If the event was not published as a CloudEvent, its id on the bus.", "1"),
  source: describe(
    ATTRIBUTE,
    "If the event was not published as a CloudEvent, `ollie:` and the bus's identity.",
    "/shop",
  ),
  type: describe(ATTRIBUTE, "The topic, unless the path or `ollietopic` has another one.", "order.new"),
});

const CLOUD_EVENT = defineModel("CloudEvent", "A [CloudEvent](https://cloudevents.io) in structured mode.", {
  ...REQUIRED_ATTRIBUTES.entries,
  datacontenttype: describeOptional(v.nullable(v.string()), "The media type of the payload.", "application/json"),
  data: describeOptional(v.unknown(), "The payload: a JSON value, or a string if its type is not JSON.", { n: 5 }),
  data_base64: describeOptional(v.nullable(v.string()), "The payload in base64, in place of `data`."),
  ollietopic: describeOptional(v.string(), "In a response: the topic, if it is not the type."),
  ollieposition: POSITION,
});

const EVENT = defineModel("Event", "An event, as `ollie sub -f json` prints it.", {
  ...EVENT_FIELDS,
  position: POSITION,
});

const STREAM_LINE = v.union([
  EVENT,
  CLOUD_EVENT,
  defineModel("Gap", "Reports events that were removed before the client read them.", {
    gap: describe(v.string(), "The reason."),
    id: describeOptional(v.string(), "The id of the last removed event. A hub with tokens leaves it out."),
    time: describeOptional(TIME, "The time of the last removed event."),
    position: POSITION,
  }),
  defineModel("StreamError", "Reports an event that cannot be read, or why the stream ends.", {
    error: describe(v.string(), "The reason."),
    code: ERROR_CODE,
    id: v.optional(EVENT_HEAD.id),
    time: v.optional(EVENT_HEAD.time),
    position: POSITION,
  }),
]);

const SERVER_SENT_EVENT = defineModel("ServerSentEvent", "One message of a stream for `EventSource`.", {
  id: describeOptional(v.string(), "The position after which to resume."),
  event: describeOptional(
    v.string(),
    "`__position` reports the `id`, at the start and between events; `__gap` is in place of removed events; " +
      "`__error` is for an unreadable event, or if the stream cannot resume. An event of the bus has no name.",
  ),
  data: describeOptional(
    v.string(),
    "JSON. An event is an envelope of the WebSocket protocol, with its id as `at`, and its `time`. A gap has a " +
      "`reason`, and an error has a `code` and a `reason`. A position has `{}`.",
  ),
});

/** The response to a publish. */
export const RECEIPT = defineModel("Receipt", "An event that the bus has taken.", {
  id: describe(v.string(), "The id of the event. That of a delayed event is for `DELETE /later`."),
  time: describe(TIME, "When the event was published, or when it is due."),
  duplicate: describeOptional(
    v.boolean(),
    "True if the bus stored nothing, since an earlier event had the topic and key.",
  ),
});

const TOPIC_PATH = v.object({
  topic: describe(createCheckedName(checkTopic), "Segments with dots between them, without wildcards.", "order.new"),
});

/** The parameter `format`. */
export const FORMAT = createEnumParameter(["sse", "ndjson", "cloudevents"]);

/** The parameter `payload`. */
export const PAYLOAD_ENCODING = v.optional(
  describe(
    createEnumParameter(PAYLOAD_ENCODINGS),
    "The field that has the payload in JSON: `payload` for `auto`, else `payload_text` or `payload_base64`. The " +
      "last two never change a payload.",
  ),
  "auto",
);

/** The errors of each operation that reads a body. */
export const BODY_ERRORS = {
  413: "The body is too large for the hub (`--max-message`) or its bus, before or after gzip is decoded.",
  415: "The `Content-Encoding` is not `gzip`, or the hub does not read this format of CloudEvents.",
};

/** The errors of each operation that uses the bus. */
export const BUS_ERRORS = {
  429: "The user has reached a rate limit or a quota, or unfinished jobs fill the topic's retention rule.",
  409: "The group or stream does not exist, or the request contradicts its state.",
  500: "A stored event cannot be read.",
  501: "The bus lacks this feature.",
  504: "The server of the bus has not answered in time.",
};

const KEY_EXPECTED = `1 to ${MAX_KEY_CHARACTERS} characters; send a text that no other event of the topic has`;

/** The value of the header `Idempotency-Key`. */
export const IDEMPOTENCY_KEY = v.pipe(
  v.string(),
  v.nonEmpty(KEY_EXPECTED),
  v.maxLength(MAX_KEY_CHARACTERS, KEY_EXPECTED),
);

const PRIORITY_DESCRIPTION = `Work groups run the highest priority first: ${PRIORITY_RANGE}. The default is 0. ` +
  "For more, a restricted token needs `priority=N`.";

const TTL_MS_DESCRIPTION = "The same as `ttl`, in milliseconds.";

const RETAIN_DESCRIPTION = "`true` keeps the event as the current value of its topic.";

const JSON_CONTENT = { "application/json": describe(v.unknown(), "Any JSON.", { n: 5 }) };

/** `POST /pub/TOPIC`. */
export const PUBLISH = {
  operationId: "publish",
  method: "POST",
  path: "/pub/:topic{.*}",
  tag: "events",
  summary: "Publish an event",
  description: "The event keeps the headers `Content-Type`, `Traceparent`, `Tracestate` and `CE-*`, and each " +
    "`Ollie-Header-NAME` as `NAME`. It does not keep the content types that `curl -d` and `fetch` add by " +
    "themselves, except that of `fetch` for a text that looks like JSON. A webhook keeps more headers. Other query " +
    "parameters become the header `query`, without credentials. A request with its token in the URL or in Basic " +
    "authentication counts as a webhook, whose options need a prefix, as in `ollie-ttl`.\n\n" +
    "In an outage, the request waits up to 30 seconds for the bus. After the error `unknown-outcome`, the event may " +
    "be stored. So send an `Idempotency-Key` if you will retry.",
  security: "publisher",
  params: TOPIC_PATH,
  // `fields.ts` parses the values. The sender of a webhook may add parameters of its own.
  query: v.looseObject({
    due: describeOptional(
      TIME_PARAMETER,
      "Publishes the event later: after a duration such as `10m`, or at a time such as `2099-12-01T08:00Z`.",
    ),
    cron: describeOptional(v.string(), "Publishes the event at each time of a cron expression, such as `0 3 * * *`."),
    tz: describeOptional(WORD, "The IANA time zone of `cron`, such as `Europe/Berlin`."),
    ttl: describeOptional(
      v.string(),
      "Lets the event expire after a duration such as `30s`, counted from when it is due.",
    ),
    ttl_ms: describeOptional(v.string(), TTL_MS_DESCRIPTION),
    key_for: describeOptional(
      v.string(),
      "Remembers the idempotency key for a duration such as `30d`, up to `365d`. It does not go with `cron`.",
    ),
    priority: describeOptional(v.string(), PRIORITY_DESCRIPTION),
    retain: describeOptional(v.string(), RETAIN_DESCRIPTION),
  }),
  headers: v.object({
    "Idempotency-Key": describeOptional(
      IDEMPOTENCY_KEY,
      "A request that repeats a topic and key within two minutes, or within `key_for`, publishes nothing. " +
        "With `due` or `cron`, it replaces the waiting schedule. After that has fired, the same `due` is a repeat.",
      "order-5",
    ),
  }),
  body: {
    description: "The payload, to the byte and of any type; or a CloudEvent. The hub decodes `Content-Encoding: gzip`.",
    content: {
      ...BINARY_CONTENT,
      ...JSON_CONTENT,
      "text/plain": describe(v.string(), "Any text.", "red"),
      [CLOUD_EVENT_TYPE]: CLOUD_EVENT,
    },
  },
  responses: { 200: { description: "The bus has taken the event.", content: { "application/json": RECEIPT } } },
  errors: { ...BUS_ERRORS, ...BODY_ERRORS },
  plain: { body: { description: "The payload. `POST /pub` takes text and bytes, too.", content: JSON_CONTENT } },
} satisfies Operation;

/** `GET /pub/TOPIC`. */
export const CHECK_WEBHOOK = {
  operationId: "checkWebhook",
  method: "GET",
  path: PUBLISH.path,
  tag: "events",
  summary: "Check a webhook's URL, without publishing",
  description: "Some senders save a URL only if `GET` or `HEAD` gets 200. A `GET` counts as such a check if it " +
    "has `token=` or Basic authentication, no header of a webhook, and no other parameter than " +
    "credentials and options such as `ollie-ttl`. The hub checks neither token nor topic.",
  security: "none",
  params: TOPIC_PATH,
  responses: { 200: { description: "A reminder to use `POST`.", content: TEXT_CONTENT } },
  errors: { 405: "The request is not a check. A redirect may have turned a `POST` into it." },
} satisfies Operation;

/** Maximum number of events in a batch. It bounds the response. */
export const MAX_BATCH_EVENTS = 10_000;

/** Maximum size of a batch, as a multiple of that of an event. JSON takes up to six bytes for one of a payload. */
export const BATCH_SIZE_FACTOR = 8;

const LINE_OPTIONS = {
  headers: describeOptional(v.record(v.string(), v.string()), "The headers of the event."),
  key: describeOptional(v.string(), "The `Idempotency-Key` of this event."),
  ...PUBLISH.query.entries,
  ttl_ms: describeOptional(v.pipe(v.number(), v.minValue(0)), TTL_MS_DESCRIPTION),
  priority: describeOptional(
    v.pipe(v.number(), v.integer(), v.minValue(-MAX_PRIORITY), v.maxValue(MAX_PRIORITY)),
    PRIORITY_DESCRIPTION,
  ),
  retain: describeOptional(v.boolean(), RETAIN_DESCRIPTION),
  time: describeOptional(v.string(), "When the event happened. It counts only from a client that may be a link."),
  original_time: describeOptional(v.string(), "The same as `time`, which it overrides."),
} satisfies Record<Exclude<FieldName, "key_quota" | "producer" | "via">, v.GenericSchema>;

/** Describes a line of a batch, without the fields that only Ollie's own clients need. `json_line.ts` parses it. */
const BATCH_LINE = defineModel("BatchLine", "An event to publish. It needs one of the fields for a payload.", {
  topic: EVENT_HEAD.topic,
  payload: describeOptional(v.unknown(), "The payload as any JSON value.", { n: 5 }),
  payload_text: describeOptional(v.string(), "The exact text of the payload. It overrides `payload`."),
  payload_base64: describeOptional(v.string(), "The bytes of the payload. They override both others."),
  ...LINE_OPTIONS,
  id: describeOptional(
    v.unknown(),
    "With a time, it identifies the event, so that a repeat of the line is not stored.",
  ),
});

const LINE_ERROR = defineModel("LineError", "Reports a line of a batch that has failed.", {
  error: describe(v.string(), "The reason."),
  code: ERROR_CODE,
});

/** `POST /pub`. */
export const PUBLISH_EVENTS = {
  ...PUBLISH,
  operationId: "publishEvents",
  path: "/pub",
  summary: "Publish events that name their topics",
  description: "A batch of NDJSON is published in order, and each line that is not blank gets a line in the " +
    "response. A line that fails does not stop the others; the status is then the highest of their errors. An error " +
    "in plain text means that no line was published. Lines inherit the parameters and event headers of the request, " +
    "and its `Idempotency-Key` with their number.\n\n" +
    "The type of a CloudEvent is its topic. In binary mode, that is the header `CE-Type`.",
  params: undefined,
  body: {
    description: `Up to ${MAX_BATCH_EVENTS} lines, in ${BATCH_SIZE_FACTOR} times \`--max-message\`; or a CloudEvent.`,
    content: { "application/x-ndjson": createList(BATCH_LINE), [CLOUD_EVENT_TYPE]: CLOUD_EVENT },
  },
  responses: {
    200: {
      description: "The bus has taken each event.",
      content: { "application/x-ndjson": createList(RECEIPT), "application/json": RECEIPT },
    },
  },
  errorContent: { "application/x-ndjson": createList(v.union([RECEIPT, LINE_ERROR])) },
  plain: {
    description: "The type of a CloudEvent is its topic.",
    body: { description: "One event.", content: { [CLOUD_EVENT_TYPE]: CLOUD_EVENT } },
    responses: PUBLISH.responses,
    errorContent: undefined,
  },
} satisfies Operation;

const STREAM_RESPONSE = {
  description: "The events. Without `wait`, a stream of lines has an empty one every 15 seconds while it is idle.",
  headers: { "Ollie-Position": describe(v.string(), "The first position, in percent-encoding for `after=`.") },
};

/** `GET /sub`. */
export const SUBSCRIBE_MANY = {
  operationId: "subscribeMany",
  method: "GET",
  path: "/sub",
  tag: "events",
  summary: "Read the events that match several filters",
  description: "The stream begins with the next event, unless one of `after`, `replay` and `since` says otherwise. " +
    "It ends only with `until`, `limit` or `wait`. To miss no event, keep the last position and pass it as `after`.",
  query: v.strictObject({
    topic: describeOptional(createList(WORD), "Filters. The path or this parameter must have one.", ["order.>"]),
    after: describeOptional(WORD, "Begins after this position, or after the event with this id."),
    replay: describeOptional(
      WORD,
      "Begins with stored events: `all`, the `latest` of each topic, the `retained` ones, or the last N.",
      "all",
      "10",
    ),
    since: describeOptional(
      TIME_PARAMETER,
      "Begins a duration ago, such as `10m`, or at a time, such as `2026-12-01T08:00`.",
    ),
    until: describeOptional(
      TIME_PARAMETER,
      "`now` ends after the stored events. A time, written as for `since`, ends then.",
      "now",
    ),
    limit: describeOptional(
      createIntegerParameter("a number of events, at least 1", 1),
      "Ends after so many events.",
      100,
    ),
    wait: describeOptional(
      createSecondsParameter(`a number of seconds, at most ${MAX_WAIT_SECONDS}`, 0, MAX_WAIT_SECONDS),
      "Ends after the events that are there. If there is none, waits so many seconds for the first. Excludes `until`.",
    ),
    format: describeOptional(
      FORMAT,
      "Server-Sent Events, events on lines, or CloudEvents on lines. Without it, `Accept` decides, or else it is `sse`.",
      "ndjson",
    ),
    payload: PAYLOAD_ENCODING,
    lastEventId: describeOptional(WORD, "The header `Last-Event-ID`, as libraries that replace `EventSource` send it."),
  }),
  headers: v.object({
    "Last-Event-ID": describeOptional(
      v.string(),
      "Like `after`, and overrides the start in the URL. A stream that cannot resume there, as after a retained " +
        "event, reports an error and begins anew.",
    ),
  }),
  responses: {
    200: {
      ...STREAM_RESPONSE,
      content: { "application/x-ndjson": createList(STREAM_LINE), "text/event-stream": SERVER_SENT_EVENT },
    },
  },
  errors: BUS_ERRORS,
  plain: { responses: { 200: { ...STREAM_RESPONSE, content: { "text/event-stream": v.string() } } } },
} satisfies Operation;

/** `GET /sub/FILTER`. */
export const SUBSCRIBE = {
  ...SUBSCRIBE_MANY,
  operationId: "subscribe",
  path: "/sub/:filter{.*}",
  summary: "Read the events that match a filter",
  params: v.object({
    filter: describe(
      v.string(),
      "`*` matches one segment, a last `*` also its whole id, `name:*` any id, and a last `>` (`%3E`) the rest.",
      "order.>",
    ),
  }),
} satisfies Operation;

/** `GET /history/FILTER`. */
export const GET_HISTORY = {
  operationId: "getHistory",
  method: "GET",
  path: "/history/:filter{.*}",
  tag: "events",
  summary: "Read stored events backwards, a page at a time",
  params: SUBSCRIBE.params,
  query: v.strictObject({
    before: describeOptional(
      v.pipe(WORD, v.nonEmpty("the id of an event")),
      "The id of the first event of the previous page. Without it, the page has the newest events.",
    ),
    limit: v.optional(
      describe(
        createIntegerParameter(`a number of events from 1 to ${MAX_PAGE_EVENTS}`, 1, MAX_PAGE_EVENTS),
        "Maximum number of events. A page of large events has fewer.",
      ),
      DEFAULT_PAGE_EVENTS,
    ),
    payload: PAYLOAD_ENCODING,
  }),
  responses: {
    200: {
      description: "The page.",
      content: {
        "application/json": defineModel("HistoryPage", "Consecutive events.", {
          events: describe(createList(EVENT), "The oldest comes first."),
          has_more: describe(v.boolean(), "Whether there are older events."),
          unreadable: describe(COUNT, "Number of events that belong on this page, but cannot be read."),
        }),
      },
    },
  },
  errors: BUS_ERRORS,
} satisfies Operation;

/** A response that is one event. */
export const EVENT_RESPONSE = {
  description: "The payload, to the byte, with the headers that it was published with; or a CloudEvent.",
  headers: {
    "ETag": describe(v.string(), "The event's id, in percent-encoding where needed. That of a CloudEvent is weak."),
    "Ollie-Time": EVENT_HEAD.time,
  },
  // No schema, since the hub does not check that a payload has its declared type.
  content: { "*/*": undefined, [CLOUD_EVENT_TYPE]: CLOUD_EVENT },
};

const NOT_MODIFIED = { description: "The client has the last event." };

/** `GET /last/TOPIC`. */
export const GET_LAST_EVENT = {
  operationId: "getLastEvent",
  method: "GET",
  path: "/last/:topic{.*}",
  tag: "events",
  summary: "Read the last event of a topic, or wait for the next",
  description: "If the payload is a web page, a browser does not run its scripts. Other sites cannot embed a payload.",
  params: TOPIC_PATH,
  query: v.strictObject({
    format: describeOptional(FORMAT, "`cloudevents` returns a CloudEvent, as `Accept` can. The others have no effect."),
  }),
  headers: v.object({
    "If-None-Match": describeOptional(v.string(), "The `ETag` of the event that the client has."),
    "Prefer": describeOptional(
      v.string(),
      `\`wait=SECONDS\` waits for an event that the client lacks, for ${MAX_WAIT_SECONDS} seconds at most.`,
      "wait=30",
    ),
  }),
  responses: { 200: EVENT_RESPONSE, 304: NOT_MODIFIED },
  errors: { ...BUS_ERRORS, 404: "The bus has no event of this topic.", 410: "The event was removed meanwhile." },
  plain: { responses: { 200: { ...EVENT_RESPONSE, content: BINARY_CONTENT }, 304: NOT_MODIFIED } },
} satisfies Operation;

const DELAYED_EVENT = defineModel(
  "DelayedEvent",
  "An event that waits. It gets another id when it is published.",
  {
    ...EVENT_HEAD,
    time: describe(TIME, "When the event is due next."),
    key: describeOptional(v.string(), "The key with which the event was published."),
    cron: describeOptional(v.string(), "The cron expression, if the event recurs."),
    tz: describeOptional(v.string(), "The time zone of the cron expression."),
    author: describeOptional(v.string(), "The user who has scheduled the event."),
    size: describe(COUNT, "Length of the payload in bytes."),
  } satisfies Fields<Omit<DelayedEvent, "timeZone"> & { tz?: string }>,
);

/** `GET /later`. */
export const LIST_DELAYED = {
  operationId: "listDelayedEvents",
  method: "GET",
  path: "/later",
  tag: "events",
  summary: "List the delayed and the recurring events",
  responses: {
    200: {
      description: "The events in the order in which they are due. A restricted token gets its own.",
      content: { "application/json": createList(DELAYED_EVENT) },
    },
  },
  errors: BUS_ERRORS,
} satisfies Operation;

/** `DELETE /later`. */
export const CANCEL_DELAYED = {
  operationId: "cancelDelayedEvent",
  method: "DELETE",
  path: "/later",
  tag: "events",
  summary: "Cancel a delayed or a recurring event",
  description:
    "Name it by `id`, or by `topic` and `key`. Only its author may cancel it, and by its id also a full token.",
  query: v.object({
    id: describeOptional(v.string(), "The id that publishing has returned."),
    topic: describeOptional(v.string(), "The topic of the event, with `key`."),
    key: describeOptional(v.string(), "The idempotency key with which this token's user has published the event."),
  }),
  responses: { 204: { description: "The event is cancelled." } },
  errors: { ...BUS_ERRORS, 404: "No such event waits." },
} satisfies Operation;

const DELAYED_SUMMARY = defineModel(
  "DelayedSummary",
  "An event that waits, with the start of its payload.",
  {
    ...DELAYED_EVENT.entries,
    size: describeOptional(COUNT, "Length of the payload in bytes, unless the hub cannot read it."),
    preview: describeOptional(v.string(), "The start of the payload, if that is text."),
  } satisfies Fields<DelayedSummary>,
);

/** A page of delayed events. */
export const DELAYED_PAGE = defineModel(
  "DelayedPage",
  "Some of the waiting events that the client may read.",
  {
    delayed: describe(COUNT, "Number of events that are published once, whatever the query."),
    recurring: describe(COUNT, "Number of recurring events, whatever the query."),
    matching: describe(COUNT, "Number of events that match the query, on all pages."),
    events: describe(createList(DELAYED_SUMMARY), "In the order in which they are due."),
  } satisfies Fields<DelayedPage>,
);

/** `GET /later/page`. */
export const GET_DELAYED_PAGE = {
  ...LIST_DELAYED,
  operationId: "getDelayedPage",
  path: "/later/page",
  summary: "Browse the delayed and the recurring events",
  query: v.strictObject({
    kind: v.optional(describe(createEnumParameter(DELAYED_KINDS), "A `delayed` event is published once."), "all"),
    topic: v.optional(describe(v.string(), "A filter with wildcards, or else a part of the topic.", "order.>"), ""),
    search: describeOptional(
      SEARCH,
      "Words that an event has in its id, topic, key, schedule or payload, in any case.",
    ),
    offset: v.optional(describe(createIntegerParameter("a number of events", 0), "Skips so many matching events."), 0),
    limit: v.optional(
      describe(createIntegerParameter("a number of events from 1 to 100", 1, 100), "Maximum number of events."),
      25,
    ),
  }),
  responses: { 200: { description: "The page.", content: { "application/json": DELAYED_PAGE } } },
} satisfies Operation;

/** A delayed event that a client has looked up. */
export const DELAYED_DETAILS = defineModel("DelayedDetails", "An event that waits, with its payload.", {
  ...EVENT_HEAD,
  time: DELAYED_EVENT.entries.time,
  payload_base64: describe(v.string(), "The payload in base64."),
  headers: EVENT_FIELDS.headers,
  via: describeOptional(createList(v.string()), "If the event is a copy, the identities of the buses it has been on."),
});

/** `GET /later/event`. */
export const GET_DELAYED = {
  ...LIST_DELAYED,
  operationId: "getDelayedEvent",
  path: "/later/event",
  summary: "Read a delayed or a recurring event",
  query: v.object({ id: describe(v.string(), "The id that publishing has returned.") }),
  responses: { 200: { description: "The event.", content: { "application/json": DELAYED_DETAILS } } },
  errors: CANCEL_DELAYED.errors,
} satisfies Operation;
