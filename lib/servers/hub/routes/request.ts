/**
 * `POST /request/TOPIC`: publishes a request for a client, and responds with its answer.
 *
 * @module
 */
import type { BatchEvent, Published, RawPublishOptions } from "../../../core/bus/bus.ts";
import { request as sendRequest, RequestError } from "../../../core/bus/request.ts";
import { adaptTextMark, markText, type RawEvent, TEXT_MARK } from "../../../core/event/event.ts";
import { normalizeHeaders } from "../../../core/event/headers.ts";
import { tryDecodeUtf8 } from "../../../platform/encoding/bytes.ts";
import { createPublicError } from "../../../platform/errors/bus_error.ts";
import { HttpError } from "../../../platform/network/http_error.ts";
import { type BodyLimits, readBody, toEventHeaders } from "../../http/event_message.ts";
import type { Input } from "../api/operation.ts";
import type { REQUEST } from "../api/request.ts";
import { createEventResponse } from "./last_event.ts";
import type { RequestContext } from "./stream.ts";

/** Time by which the hub's wait outlasts the request, so that the request reports its own timeout. In milliseconds. */
const TIMEOUT_MARGIN_MS = 1000;

/** Options of {@linkcode serveRequest}. */
export interface ServeRequestOptions extends BodyLimits {
  /** Admits and publishes an event of the client. */
  publish(event: BatchEvent): Promise<Published>;
}

/**
 * Responds to a request with its first answer.
 *
 * @throws {HttpError} If the answer is an error or does not come in time, or the hub has too many connections.
 * @throws {BusError} If the client may not publish the request, or the bus refuses it.
 */
export async function serveRequest(
  context: RequestContext,
  { params: { topic }, query, headers: { "Idempotency-Key": key } }: Input<typeof REQUEST>,
  options: ServeRequestOptions,
): Promise<Response> {
  const { request, visitor, responses } = context;
  visitor.checkPublish({ topic });
  const { requester, headers } = await readRequest(context, topic, options);
  const { inbox } = visitor;
  const isPermitted = () => visitor.maySubscribe(inbox);
  const client = { request, visitor, kind: "poll", filters: [], isPermitted } as const;
  const timeoutMs = query.timeout * 1000;
  const answer = await responses.waitForEvent(client, timeoutMs + TIMEOUT_MARGIN_MS, async (signal) => {
    try {
      return await sendRequest<string, undefined, RawEvent>(requester, topic, undefined, {
        timeoutMs,
        signal,
        headers,
        key,
      });
    } catch (error) {
      if (signal.aborted) return undefined;
      if (!(error instanceof RequestError)) throw error;
      throw new HttpError(error.isTimeout ? 504 : 502, error.message, {}, { cause: error });
    }
  });
  if (answer !== undefined) return createEventResponse(answer);
  // A revoked token gets its own refusal.
  await visitor.refresh();
  throw createPublicError(
    "unknown-outcome",
    `cannot wait for the answer to ${JSON.stringify(topic)}: the hub is closing, or the token has changed; ` +
      "a worker may still handle the request",
  );
}

/** Reads the body of a request. Returns its headers, and the bus through which the client sends that body once. */
async function readRequest({ request, bus, visitor }: RequestContext, topic: string, options: ServeRequestOptions) {
  const body = await readBody(request, visitor, options);
  await visitor.refresh();
  const sent = toEventHeaders(request.headers);
  const marked = request.headers.get("content-type") === TEXT_MARK ? markText(tryDecodeUtf8(body), sent) : sent;
  const content = adaptTextMark({ payload: body, headers: normalizeHeaders(topic, marked) }, bus.capabilities);
  let { payload } = content;
  const requester = {
    // Without tokens of its own, a hub in front of another one must use the inbox that it has there.
    inbox: async (signal?: AbortSignal) => visitor.access?.inbox ?? await bus.inbox?.(signal) ?? visitor.inbox,
    subscribe: bus.subscribe.bind(bus),
    async publish(topic: string, _: undefined, publishOptions: RawPublishOptions) {
      const published = await options.publish({ topic, payload, options: publishOptions });
      // Thousands of requests may wait for minutes, and no ceiling counts a payload once it is published.
      payload = new Uint8Array();
      return published;
    },
  };
  return { requester, headers: content.headers };
}
