/** The conformance suite on `mem:`. */
import { type Backend, wrapInHub, wrapInNinep } from "../../lib/conformance/backend.ts";
import { testDelayedEvents } from "../../lib/conformance/delayed.ts";
import { testEvents } from "../../lib/conformance/events.ts";
import { testRetained } from "../../lib/conformance/retained.ts";
import { testOrderedWork, testWork } from "../../lib/conformance/work.ts";
import { serveHub } from "../../lib/servers/hub/mod.ts";
import { serveIroh } from "../../lib/servers/iroh/mod.ts";
import { openBus } from "../../mod.ts";

const memory: Backend = { name: "memory", open: async (stack) => stack.use(await openBus("mem:")) };

const iroh: Backend = {
  name: "a hub over Iroh on memory",
  async open(stack) {
    const hub = stack.use(await serveHub(await memory.open(stack), { port: 0, dashboard: false }));
    const { address } = stack.use(await serveIroh(hub, { hostname: "127.0.0.1" }));
    return stack.use(await openBus(address));
  },
};

for (const backend of [memory, wrapInHub(memory), wrapInNinep(memory), iroh]) {
  testEvents(backend);
  testRetained(backend);
}
for (const backend of [memory, wrapInHub(memory), iroh]) {
  testWork(backend);
  testOrderedWork(backend);
}
testDelayedEvents(memory);
