/** `mem:` as a backend for the conformance suite, directly and over Iroh. */
import type { Backend } from "../../lib/conformance/backend.ts";
import { serveHub } from "../../lib/servers/hub/mod.ts";
import { serveIroh } from "../../lib/servers/iroh/mod.ts";
import { openRawBus } from "../../lib/backends/mod.ts";

export const memory: Backend = { name: "memory", open: async (stack) => stack.use(await openRawBus("mem:")) };

export const iroh: Backend = {
  name: "a hub over Iroh on memory",
  async open(stack) {
    const hub = stack.use(await serveHub(await memory.open(stack), { port: 0, dashboard: false }));
    const { address } = stack.use(await serveIroh(hub, { hostname: "127.0.0.1" }));
    return stack.use(await openRawBus(address));
  },
};
