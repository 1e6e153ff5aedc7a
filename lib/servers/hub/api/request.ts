/**
 * The operation that publishes a request and responds with its answer.
 *
 * @module
 */
import { BODY_ERRORS, BUS_ERRORS, describeWait, EVENT_RESPONSE, IDEMPOTENCY_KEY, PUBLISH } from "./events.ts";
import type { Operation } from "./operation.ts";
import { BINARY_CONTENT, describeOptional } from "./schemas.ts";
import * as v from "./valibot.ts";

const ANSWER = {
  description: "The payload of the first answer, to the byte, with the headers that it was published with.",
  headers: EVENT_RESPONSE.headers,
};

const { "application/json": JSON_SCHEMA, "text/plain": TEXT_SCHEMA } = PUBLISH.body.content;

/** `POST /request/TOPIC`. */
export const REQUEST = {
  operationId: "request",
  method: "POST",
  path: "/request/:topic{.*}",
  tag: "events",
  summary: "Publish a request, and wait for its answer",
  description: "A worker with `--reply` answers. The client needs only the permission to publish on the topic. The " +
    "event keeps the same headers as with `POST /pub/{topic}`. A waiting request counts as a connection, towards the " +
    "limits of the hub and of its user.",
  params: PUBLISH.params,
  headers: v.object({
    "Idempotency-Key": describeOptional(
      IDEMPOTENCY_KEY,
      "Until the request expires, a repeat with the same topic and key publishes nothing, and gets the same answer.",
      "push-7",
    ),
  }),
  query: v.strictObject({
    timeout: describeWait(
      "How long to wait for the answer, in seconds. After that, the request expires, and no worker begins it.",
    ),
  }),
  body: {
    description: "The payload, to the byte and of any type. The hub decodes `Content-Encoding: gzip`.",
    content: { ...BINARY_CONTENT, "application/json": JSON_SCHEMA, "text/plain": TEXT_SCHEMA },
  },
  responses: { 200: { ...ANSWER, content: { "*/*": undefined } } },
  errors: {
    ...BUS_ERRORS,
    ...BODY_ERRORS,
    410: "The answer was removed before the hub read it.",
    415: "The `Content-Encoding` is not `gzip`.",
    502: "The answer is an error, such as that of a command that has failed.",
    504: "No answer has come in time.",
  },
  plain: {
    body: { description: "The payload.", content: BINARY_CONTENT },
    responses: { 200: { ...ANSWER, content: BINARY_CONTENT } },
  },
} satisfies Operation;
