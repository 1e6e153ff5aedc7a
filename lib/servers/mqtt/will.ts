/**
 * The will of a client: the message that the server publishes when the connection has broken.
 *
 * @module
 */
import type { RawBus } from "../../core/bus/bus.ts";
import { type BatchEvent, unwrapResult } from "../../core/bus/publish/batch.ts";
import { Client, runFor } from "../../platform/async/fair_share.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import type { Mqtt } from "../../protocols/mqtt/codec.ts";
import { LimitError } from "../auth/usage.ts";
import type { Visitor } from "../auth/visitor.ts";
import type { Capabilities } from "./capabilities.ts";
import type { ClientHost } from "./connected_client.ts";
import { estimateMessageBytes, toEvent } from "./publisher.ts";
import type { MqttSession } from "./session.ts";

/** A will. It may wait for days, so it does not keep its connection in memory. */
export interface Will {
  /** The client identifier. */
  readonly client: string;
  /** How long the server waits for the client to return, in milliseconds. */
  readonly delayMs: number;
  /** Approximate memory of the will, in bytes. */
  readonly bytes: number;
  /** Returns the event. It names the client if the session has used No Local. */
  toEvent(session?: MqttSession): BatchEvent;
  /** Finds the client when the will is due, or throws if its token is not valid any more. */
  readonly logIn: () => Promise<Visitor>;
}

/** Returns the will of a CONNECT, if it has one. */
export function createWill(
  { will, length = 0 }: Mqtt.IConnectPacket,
  { client, logIn }: Pick<Will, "client" | "logIn">,
  capabilities: Capabilities,
): Will | undefined {
  return will && {
    client,
    delayMs: (will.properties?.willDelayInterval ?? 0) * 1000,
    bytes: length + estimateMessageBytes(will),
    toEvent: (session) => toEvent(will, capabilities, session?.hasUsedNoLocal ? client : undefined),
    logIn,
  };
}

/**
 * Publishes the event of a will, and reports a failure.
 *
 * @param logIn missing after a restart, since the bus stores no token. The permissions of the CONNECT then apply
 * @param key lets the bus ignore a repeat, by this server or by another one
 * @returns whether the will is settled. Otherwise, another attempt may succeed
 */
export async function publishWill(
  { bus, report }: Pick<ClientHost, "bus" | "report">,
  event: BatchEvent,
  { client, logIn, key }: Pick<Will, "client"> & Partial<Pick<Will, "logIn">> & { readonly key?: string },
): Promise<boolean> {
  const send: RawBus["publishBatch"] = (events) =>
    bus.publishBatch(events.map((event) => ({ ...event, options: { ...event.options, key } })));
  try {
    // The caller may run for another client, whose account the login would change.
    const visitor = logIn && await runFor(new Client(), logIn);
    const results = await (visitor?.run(() => visitor.publish([event], { send, isCharged: true })) ?? send([event]));
    unwrapResult(results[0]);
    return true;
  } catch (error) {
    report(`cannot publish the will of ${JSON.stringify(client)}: ${errorMessage(error)}`);
    // A user's limit may last for ever, and its client cannot return before its will is settled.
    return error instanceof LimitError || !(error instanceof BusError && (error.retryable || error.code === "failed"));
  }
}
