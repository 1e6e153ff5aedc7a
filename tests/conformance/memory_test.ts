/** The conformance suite on `mem:`. */
import { openBus } from "../../mod.ts";
import { type Backend, hubOn, ninepOn } from "./backend.ts";
import { testDelayedEvents } from "./delayed.ts";
import { testEvents } from "./events.ts";
import { testOrderedWork, testWork } from "./work.ts";

const memory: Backend = { name: "memory", open: async (stack) => stack.use(await openBus("mem:")) };

for (const backend of [memory, hubOn(memory), ninepOn(memory)]) testEvents(backend);
testDelayedEvents(memory);
testWork(memory);
testOrderedWork(memory);
