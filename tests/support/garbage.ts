/** Measures what a program holds in memory. It runs in a process of its own, which can collect its garbage. */
import assert from "node:assert/strict";
import { within } from "./deadline.ts";

const PRELUDE = `
  import ${JSON.stringify(import.meta.resolve("./memory.ts"))};
  import { DirectoryBus, MemoryBus, SqliteBus } from ${
  JSON.stringify(import.meta.resolve("../../lib/backends/mod.ts"))
};
  import { Hub } from ${JSON.stringify(import.meta.resolve("../../lib/servers/hub/mod.ts"))};

  // One collection is not enough. V8 frees its buffers on another thread, and only the next collection waits for
  // that. The last event is also in use until the event loop has turned.
  async function heldBytes() {
    for (let turn = 0; turn < 3; turn++) {
      await new Promise((resolve) => setTimeout(resolve));
      gc();
    }
    const { heapUsed, external } = Deno.memoryUsage();
    return heapUsed + external;
  }`;

/**
 * Runs `program`, and returns the number that it prints. It can use `MemoryBus`, `DirectoryBus`, `SqliteBus`, `Hub`,
 * `gc()` and `await heldBytes()`.
 */
export async function measuredBy(program: string): Promise<number> {
  const args = ["eval", "--no-check", "--v8-flags=--expose-gc", PRELUDE + program];
  const { success, stdout, stderr } = await within(new Deno.Command(Deno.execPath(), { args }).output(), "the result");
  const text = new TextDecoder().decode(stdout);
  assert(success && /^\d+\n$/.test(text), text + new TextDecoder().decode(stderr));
  return Number(text);
}
