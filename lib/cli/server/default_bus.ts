/**
 * The bus of a server whose operator has named none.
 *
 * @module
 */
import { MemoryBus } from "../../backends/memory/memory_bus.ts";
import type { Published, RawPublishOptions } from "../../core/bus/bus.ts";
import type { Capabilities } from "../../core/bus/capabilities.ts";
import { isScheduled, normalizePublishOptions, resolveOverdue } from "../../core/bus/publish/options.ts";
import type { Jobs } from "../../core/work/work.ts";
import { createEventRefusal, createPublicError } from "../../platform/errors/bus_error.ts";

const REFUSAL = "the server was given no bus, so a restart would lose it; " +
  "start the server with a bus, such as a directory, or with mem: to accept that loss";

/** A bus in memory that refuses schedules and work groups, since their clients count on them after a restart. */
export class DefaultBus extends MemoryBus {
  readonly #capabilities: Capabilities = { ...super.capabilities, scheduling: false, work: false };

  override get capabilities(): Capabilities {
    return this.#capabilities;
  }

  override async publish(topic: string, payload: Uint8Array | string, options?: RawPublishOptions): Promise<Published> {
    if (options === undefined || !isScheduled(options)) return await super.publish(topic, payload, options);
    const overdue = options.cron === undefined
      ? resolveOverdue(topic, normalizePublishOptions(topic, options))
      : undefined;
    if (overdue !== undefined) return await super.publish(topic, payload, overdue);
    throw createEventRefusal("unsupported", `cannot schedule ${JSON.stringify(topic)}: ${REFUSAL}`);
  }

  protected override workOn(group: string): Jobs {
    throw createPublicError("unsupported", `cannot create the group ${group}: ${REFUSAL}`);
  }
}
