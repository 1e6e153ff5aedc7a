/**
 * The will of a client: the message that the server publishes when the connection has broken.
 *
 * @module
 */
import type { RawBus } from "../../core/bus/bus.ts";
import { type BatchEvent, unwrapResult } from "../../core/bus/publish/batch.ts";
import { checkCapabilities, checkPublish } from "../../core/bus/publish/options.ts";
import type { DueWill, SessionName, StoredWill } from "../../core/bus/session_store.ts";
import { PUBLISHED_BY } from "../../core/event/headers.ts";
import { Client, runFor } from "../../platform/async/fair_share.ts";
import { toPrintable } from "../../platform/encoding/printable.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import type { Mqtt } from "../../protocols/mqtt/codec.ts";
import { LimitError } from "../auth/usage.ts";
import type { Visitor } from "../auth/visitor.ts";
import type { ClientHost } from "./connected_client.ts";
import { estimateMessageBytes, toEvent } from "./publisher.ts";
import type { MqttSession } from "./session.ts";

/** A will. It may wait for days, so it does not keep its connection in memory. */
export interface Will {
  /** How long the server waits for the client to return, in milliseconds. */
  readonly delayMs: number;
  /** Approximate memory of the will, in bytes. */
  readonly bytes: number;
  /** The name of the client's token, if the bus names publishers. */
  readonly author: string | undefined;
  /** Returns the event. It names the client if the session has used No Local. */
  toEvent(session?: MqttSession): BatchEvent;
  /** Finds the client when the will is due, or throws if its token is not valid any more. */
  readonly logIn: () => Promise<Visitor>;
}

/**
 * Returns the will of a CONNECT, if it has one.
 *
 * @throws {BusError} If the bus would refuse its event.
 */
export function createWill(
  { will: message, length = 0 }: Mqtt.IConnectPacket,
  name: SessionName,
  logIn: Will["logIn"],
  { bus, capabilities }: Pick<ClientHost, "bus" | "capabilities">,
): Will | undefined {
  if (message === undefined) return undefined;
  const will: Will = {
    delayMs: (message.properties?.willDelayInterval ?? 0) * 1000,
    bytes: length + estimateMessageBytes(message),
    author: bus.capabilities.publishedBy && name.user !== "" ? name.user : undefined,
    toEvent: (session) => toEvent(message, capabilities, session?.hasUsedNoLocal ? name : undefined),
    logIn,
  };
  // The check has all headers that the event may get.
  const { topic, payload, options } = toEvent(message, capabilities, name);
  const [, checked] = checkPublish(topic, payload, { headers: addAuthor(options, will) });
  checkCapabilities(topic, checked, { ...bus.capabilities, headers: capabilities.hasHeaders });
  return will;
}

function addAuthor({ headers }: BatchEvent["options"] = {}, { author }: Will): Record<string, string> {
  return { ...headers, ...author !== undefined && { [PUBLISHED_BY]: author } };
}

/** Returns a will as a store keeps it. */
export function toStoredWill(will: Will, session?: MqttSession): StoredWill {
  const { topic, payload, options } = will.toEvent(session);
  const bytes = typeof payload === "string" ? new TextEncoder().encode(payload) : payload;
  const event = JSON.stringify({ topic, payload: bytes.toBase64(), headers: addAuthor(options, will) });
  return { event, delayMs: will.delayMs };
}

/**
 * Publishes a will, and reports a failure.
 *
 * @param logIn missing after a restart, since the bus stores no token. The permissions of the CONNECT then apply
 * @returns whether the will is settled. Otherwise, another attempt may succeed
 */
export async function publishWill(
  { bus, logDroppedMessage }: Pick<ClientHost, "bus" | "logDroppedMessage">,
  { client, lease, event: text }: DueWill,
  logIn: Will["logIn"] | undefined,
): Promise<boolean> {
  const { topic, payload, headers } = JSON.parse(text);
  const event: BatchEvent = { topic, payload: Uint8Array.fromBase64(payload), options: { headers } };
  // The key lets the bus ignore a repeat, by this server or by another one.
  const key = bus.capabilities.deduplication ? `will ${lease}` : undefined;
  const send: RawBus["publishBatch"] = (events) =>
    bus.publishBatch(events.map((event) => ({ ...event, options: { ...event.options, key } })));
  try {
    // The caller may run for another client, whose account the login would change.
    const visitor = logIn && await runFor(new Client(), logIn);
    let [result] = await visitor?.run(() => visitor.publish([event], { send, isCharged: true })) ?? [];
    // The CONNACK has accepted the will, so a limit that its user has reached since does not stop it.
    if (result === undefined || result instanceof LimitError) [result] = await send([event]);
    unwrapResult(result);
    return true;
  } catch (error) {
    const log = `cannot publish the will of ${JSON.stringify(client)}: ${errorMessage(error)}`;
    logDroppedMessage(`${client} will`, toPrintable(log));
    return !(error instanceof BusError && (error.retryable || error.code === "failed"));
  }
}
