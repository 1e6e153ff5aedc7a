/**
 * Request-reply over events. The request names the topic of its answer in a header. So it
 * works on every backend, and each subscriber can answer.
 *
 * @module
 */
import { computeHashPair } from "../../platform/encoding/hash.ts";
import { BusError, createPublicError, markPublic } from "../../platform/errors/bus_error.ts";
import { hasCode } from "../../platform/runtime/errors.ts";
import { MAX_TIMER_MS, programTime } from "../../platform/time/clock.ts";
import type { EventHeaders, EventParts } from "../event/event.ts";
import { addTtlHeader, readTtlMs } from "../event/headers.ts";
import { REPLY_PREFIX, TopicError } from "../event/topic.ts";
import type { Published, RawBus, RawPublishOptions, RawSubscribeOptions, RequestOptions } from "./bus.ts";
import { generateIdentity } from "./identity.ts";
import { DEFAULT_KEY_FOR_MS } from "./publish/options.ts";
import { REJECT_ON_LOSS } from "./subscription/subscription.ts";

/** Header of a request: the topic where its answer is published. It begins with `reply.`. */
export const REPLY_TO = "reply-to";

/** Header of an answer that reports an error: the reason. */
export const REPLY_ERROR = "reply-error";

/** Default time to wait for an answer, in milliseconds. */
const DEFAULT_TIMEOUT_MS = 30_000;

/** Time for which an answer outlives its request at least, in milliseconds. */
const ANSWER_GRACE_MS = 60_000;

/** Maximum characters of the reason in {@linkcode REPLY_ERROR}. */
const MAX_REASON_LENGTH = 1000;

/** The error of a failed request: there was no answer in time, or the answer is an error. */
export class RequestError extends BusError {
  /** `"RequestError"`. */
  override name = "RequestError";
  /** Whether there was no answer in time. */
  readonly isTimeout: boolean;

  /**
   * Creates the error of a failed request.
   *
   * @param isTimeout whether there was no answer in time
   */
  constructor(message: string, isTimeout = false) {
    super(isTimeout ? "timeout" : "failed", markPublic(message));
    this.isTimeout = isTimeout;
  }
}

/** The part of a bus, or of a `Spoke`, that a request needs. */
interface Requester<Topic, Payload, Answer> extends Pick<RawBus, "inbox"> {
  publish(topic: Topic, payload: Payload, options: RawPublishOptions): Promise<Published>;
  subscribe(topic: string, options: RawSubscribeOptions): {
    readonly ready: Promise<void>;
    next(): Promise<IteratorResult<Answer, undefined>>;
    return(): Promise<unknown>;
  };
}

/**
 * Publishes a request and waits for its first answer. {@linkcode RawBus.request} calls it.
 *
 * @throws {RequestError} If no answer comes in time, or the answer is an error.
 */
export async function request<Topic, Payload, Answer extends Pick<EventParts, "headers">>(
  bus: Requester<Topic, Payload, Answer>,
  topic: Topic,
  payload: Payload,
  { timeoutMs = DEFAULT_TIMEOUT_MS, signal, headers, key }: RequestOptions,
): Promise<Answer> {
  signal?.throwIfAborted();
  const waitMs = Math.min(timeoutMs, MAX_TIMER_MS);
  const deadline = programTime.now() + waitMs;
  let replies: ReturnType<typeof bus.subscribe> | undefined;
  const ended = new AbortController();
  const { promise: aborted, resolve: abort } = Promise.withResolvers<void>();
  const onAbort = () => abort();
  signal?.addEventListener("abort", onAbort);
  let response: Answer | undefined;
  const sendAndReceive = async () => {
    const name = key === undefined ? generateIdentity() : deriveReplyName(topic, key);
    const replyTo = `${bus.inbox ? await bus.inbox(ended.signal) : REPLY_PREFIX}${name}`;
    if (ended.signal.aborted) return;
    // An answer that was removed or is too long must not look like none.
    const subscribe = (from?: { since: string }) => bus.subscribe(replyTo, { from, signal, ...REJECT_ON_LOSS });
    const publish = (options?: RawPublishOptions) =>
      bus.publish(topic, payload, {
        ...options,
        // A bus without the capability `expiry` would refuse the option, but takes the header.
        headers: { ...addTtlHeader(headers, deadline - programTime.now()), [REPLY_TO]: replyTo },
      });
    if (key === undefined) {
      replies = subscribe();
      await replies.ready;
      await publish();
    } else {
      const { time } = await publishOnce(publish, replyTo, waitMs);
      if (ended.signal.aborted) return;
      // An earlier answer belongs to a request that has expired.
      replies = subscribe({ since: time });
    }
    response = (await replies.next()).value;
    if (response === undefined) {
      throw createPublicError("closed", `no answer to the request ${JSON.stringify(topic)}: the bus is closed`);
    }
  };
  // The timeout also covers publishing, which blocks while the server is unreachable.
  const cancelTimeout = programTime.startTimeout(onAbort, waitMs);
  try {
    await Promise.race([sendAndReceive(), aborted]);
    signal?.throwIfAborted();
  } finally {
    cancelTimeout();
    ended.abort();
    signal?.removeEventListener("abort", onAbort);
    await replies?.return();
  }
  if (response === undefined) {
    throw new RequestError(
      `no answer to the request ${JSON.stringify(topic)} within ${timeoutMs} ms; ` +
        "does a worker handle this topic, with the option reply?",
      true,
    );
  }
  const reason = response.headers?.[REPLY_ERROR];
  if (reason !== undefined) throw new RequestError(`the request ${JSON.stringify(topic)} failed: ${reason}`);
  return response;
}

/**
 * Returns the end of the reply topic for a key, in the form of an identity. The inbox before it keeps users apart, so
 * the hash need not be cryptographic. A page without TLS would have no such hash.
 */
function deriveReplyName(topic: unknown, key: string): string {
  const hashes = [0, 1].flatMap((half) => computeHashPair(JSON.stringify([half, topic, key])));
  return hashes.map((hash) => hash.toString(16).padStart(8, "0")).join("");
}

/** Publishes a request, unless one with its reply topic has yet to expire. Returns the first one. */
async function publishOnce(
  publish: (options: RawPublishOptions) => Promise<Published>,
  key: string,
  timeoutMs: number,
): Promise<Published> {
  try {
    return await publish({ key, keyForMs: Math.max(1, Math.ceil(timeoutMs)) });
  } catch (error) {
    // On NATS, each key has the default duration.
    if (!hasCode(error, "unsupported") || timeoutMs > DEFAULT_KEY_FOR_MS) throw error;
    return await publish({ key });
  }
}

/**
 * Answers a request.
 *
 * @param bus the bus or the `Spoke` that has received the request
 * @param event the request; an event without a valid header `reply-to` that begins with `reply.` gets no answer
 * @param value the value of the answer
 * @param error the reason for the failure, if the request has failed
 * @returns whether the event asked for an answer
 * @throws {BusError} If the bus did not take the answer.
 *
 * @example
 * ```ts
 * import { openBus, reply } from "@ollie/ollie";
 * import assert from "node:assert/strict";
 *
 * await using bus = await openBus<{ double: [number: number] }>("mem:");
 * await using questions = bus.subscribe("double");
 * questions.next().then(({ value }) => value && reply(bus, value, 2 * value.detail));
 * const answer = await bus.request("double", 21);
 * assert.equal(answer.detail, 42);
 * ```
 */
export async function reply<Value>(
  bus: {
    publish(topic: `reply.${string}`, value: Value, options: { headers?: EventHeaders | undefined }): Promise<unknown>;
  },
  event: { readonly headers?: EventHeaders | undefined },
  value: NoInfer<Value>,
  error?: string,
): Promise<boolean> {
  const topic = event.headers?.[REPLY_TO];
  if (!isReplyTopic(topic)) return false;
  // A header takes no control characters, and no spaces at its ends.
  // deno-lint-ignore no-control-regex
  const reason = error?.replace(/[\0-\x1f\x7f]+/g, " ").slice(0, MAX_REASON_LENGTH).toWellFormed().trim();
  const headers = reason === undefined ? undefined : { [REPLY_ERROR]: reason };
  const ttlMs = readTtlMs(event.headers);
  try {
    await bus.publish(topic, value, { headers: addTtlHeader(headers, ttlMs && ttlMs + ANSWER_GRACE_MS) });
  } catch (error) {
    // A requester can write any text as the topic, and must not be able to stop the responder.
    if (error instanceof TopicError) return false;
    throw error;
  }
  return true;
}

/**
 * Returns the topic of a request's answer, if {@linkcode request} has made it for that request alone. Another requester
 * may use one topic for all its answers, as a client of MQTT does with correlation data.
 */
export function findExclusiveReplyTopic(headers: EventHeaders | undefined): string | undefined {
  const topic = headers?.[REPLY_TO];
  const isGenerated = isReplyTopic(topic) && /[\da-f]{32}$/.test(topic) && readTtlMs(headers) !== undefined;
  return isGenerated && headers?.["correlation-data"] === undefined ? topic : undefined;
}

function isReplyTopic(topic: string | undefined): topic is `reply.${string}` {
  return topic?.startsWith(REPLY_PREFIX) ?? false;
}
