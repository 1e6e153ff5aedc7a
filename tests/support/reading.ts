/** Reading subscriptions. Most of the code is in lib, since the package exports the conformance suite. */
import type { RawBus } from "../../lib/backends/mod.ts";

export * from "../../lib/conformance/support/reading.ts";

/** The payloads of all events on a bus, sorted. */
export async function storedTexts(bus: RawBus): Promise<string[]> {
  const texts = [];
  for await (const event of bus.subscribe(">", { from: "start", until: "now" })) texts.push(event.text());
  return texts.sort();
}
