/** A bus that shows what a hub asks it to publish. */
import type { Published, RawPublishOptions } from "../../../../lib/core/bus/bus.ts";
import type { Capabilities } from "../../../../lib/core/bus/capabilities.ts";
import { MemoryBus } from "../../../../lib/backends/mod.ts";

/** A bus that records the options of `publish`. */
export class RecordingBus extends MemoryBus {
  readonly options: (RawPublishOptions | undefined)[] = [];

  override get capabilities(): Capabilities {
    return { ...super.capabilities, deduplication: true, lastingKeys: true };
  }

  override publish(topic: string, payload: Uint8Array | string, options?: RawPublishOptions): Promise<Published> {
    this.options.push(options);
    return super.publish(topic, payload, options);
  }
}
