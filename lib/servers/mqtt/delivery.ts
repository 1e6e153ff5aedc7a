/**
 * A message that the server has sent to a client. It names its event, which the bus returns again if the message must
 * be repeated.
 *
 * @module
 */
import type { RawBus } from "../../core/bus/bus.ts";
import type { StartPosition } from "../../core/bus/position/position.ts";
import { estimateQueuedBytes } from "../../core/bus/subscription/subscription.ts";
import type { RawEvent } from "../../core/event/event.ts";
import { type BusError, createPublicError } from "../../platform/errors/bus_error.ts";
import type { MemoryOwner, SendBufferBudget } from "../../platform/runtime/memory_budget.ts";
import type { Mqtt } from "../../protocols/mqtt/codec.ts";
import { getDeliveryQos } from "../../protocols/mqtt/message.ts";

/** Where the server finds the event of a message. */
export interface EventSource {
  readonly event: Pick<RawEvent, "id" | "time" | "topic">;
  /** A position before the event, or `"retained"` for a retained message. */
  readonly from: StartPosition;
  /** The event itself, if the bus cannot return it again. */
  readonly cached?: CachedEvent | undefined;
}

/** A message, with its flags. */
export interface Delivery extends EventSource {
  readonly qos: Mqtt.QoS;
  readonly retain: boolean;
  /** The identifiers of all subscriptions that match, if they have any. */
  readonly subscriptionIdentifier: number[] | undefined;
  /** Receives the gap if the event has been removed. */
  readonly onMissed: (error: BusError) => void;
}

/** An event that the server keeps until a client has acknowledged it, or the memory is needed. */
export class CachedEvent implements MemoryOwner {
  /** The event, until it is dropped. */
  event: RawEvent | undefined;
  readonly #memory: SendBufferBudget;

  /** @param memory the budget that the event's bytes are charged to, once for all sessions and connections */
  constructor(event: RawEvent, memory: SendBufferBudget) {
    this.event = event;
    this.#memory = memory;
    memory.reserve(event.payload, estimateQueuedBytes(event), this);
  }

  drop(): void {
    if (this.event !== undefined) this.#memory.release(this.event.payload, this);
    this.event = undefined;
  }
}

/**
 * Returns the event of a message, or `undefined` if it is gone.
 *
 * @throws {BusError} If the bus cannot be read.
 */
export async function loadEvent(
  bus: RawBus,
  { event: { id, time, topic }, from, cached }: EventSource,
  onMissed: Delivery["onMissed"],
  signal?: AbortSignal,
): Promise<RawEvent | undefined> {
  if (cached !== undefined) {
    if (cached.event === undefined) {
      onMissed(createPublicError("gap", `the event ${id} was dropped to free memory`));
    }
    return cached.event;
  }
  const readFrom = async (from: StartPosition): Promise<RawEvent | undefined> => {
    const options = { from, resumable: true, until: "now", signal, onGap: onMissed, onUnreadable: onMissed } as const;
    let found: RawEvent | undefined;
    for await (const event of bus.subscribe(topic, options)) {
      if (event.id === id || from === "retained") return event;
      if (event.time > time) break;
      // A move to NATS changes the ids, and keeps the times.
      if (event.time === time) found ??= event;
    }
    return found;
  };
  const event = await readFrom(from);
  if (from !== "retained" || event?.time === time) return event;
  // If the replaced event is gone, too, its successor stands in, unless the session has kept that by itself.
  return await readFrom({ since: time }) ?? (event && getDeliveryQos(event, 1) === 0 ? event : undefined);
}
