/**
 * Creates the parts of an MQTT server that all its clients share: the router, the memory budgets and the logs.
 *
 * @module
 */
import type { RawBus } from "../../core/bus/bus.ts";
import { MAX_PAYLOAD_BYTES } from "../../core/event/limits.ts";
import type { Log } from "../../platform/runtime/callbacks.ts";
import { MemoryBudget, SendBufferBudget } from "../../platform/runtime/memory_budget.ts";
import { createCeilingWarning, getCeiling } from "../../platform/runtime/memory_ceilings.ts";
import { throttleLog } from "../../platform/runtime/throttle_log.ts";
import { MAX_PUBLISH_HEAD_BYTES } from "../../protocols/mqtt/codec.ts";
import { FilterQuota } from "../shared/filter_quota.ts";
import type { ServeOptions } from "../shared/listening.ts";
import type { MqttClient } from "./client.ts";
import type { ConnectionHost } from "./connection.ts";
import { Router } from "./router.ts";
import { Shares } from "./shares.ts";

/** The parts of a {@linkcode ConnectionHost} that exist before the sessions, and are the same for each client. */
type SharedHost = Omit<ConnectionHost, "sessions" | "logIn" | "logDrop" | "onAuthenticated">;

/** Returns the shared parts of a server. */
export function createHost(
  bus: RawBus,
  capabilities: SharedHost["capabilities"],
  clients: ReadonlySet<MqttClient>,
  options: ServeOptions & { readonly maxSubscriptions?: number | undefined; readonly log: Log },
): SharedHost {
  const { log, onReport } = options;
  // Only an explicit limit raises the memory ceilings. Each of them has room for two of the largest packets.
  const { maxMessageBytes = 0, maxSubscriptions = 10_000 } = options;
  // An explicit limit counts the topic and the properties, too.
  const maxPacketBytes = options.maxMessageBytes ?? MAX_PAYLOAD_BYTES + MAX_PUBLISH_HEAD_BYTES;
  const warnFull = (subject: string) => createCeilingWarning(subject, log);
  const maxInboundBytes = getCeiling("mqttInbound", maxMessageBytes);
  return {
    bus,
    capabilities,
    router: new Router(bus, capabilities),
    shares: new Shares(),
    memory: new MemoryBudget(maxInboundBytes, warnFull("partly received packets")),
    preAuthMemory: new MemoryBudget(getCeiling("receivingBeforeLogin"), warnFull("packets before a login")),
    unread: new SendBufferBudget(getCeiling("mqttSending", maxMessageBytes), warnFull("partly sent messages")),
    waiting: new SendBufferBudget(getCeiling("mqttWaiting", maxMessageBytes), warnFull("events that wait for clients")),
    inbound: { bytes: 0, maxBytes: maxInboundBytes, onFull: warnFull("messages that wait for the bus") },
    maxPacketBytes,
    maxSubscriptions,
    filters: new FilterQuota({
      max: getCeiling("mqttFilters", maxSubscriptions),
      maxPerClient: maxSubscriptions,
      owners: () => clients,
      log,
    }),
    log,
    warn: throttleLog(log),
    // Many clients may return after one prune. Their lines must not use up those of the other warnings.
    logMissed: throttleLog(log),
    logDroppedMessage: onReport ? (_kind: string, message: string) => onReport(message) : throttleLog(log),
    report: onReport ?? (() => {}),
  };
}
