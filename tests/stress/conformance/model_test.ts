/** The reference model on the buses that need no other program. */
import { testModel } from "../../../lib/conformance/model/property.ts";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { defineLocalStores } from "../../conformance/local_stores.ts";

for (const store of defineLocalStores()) testModel(store, { reusesIds: store.name === "a directory" });
testModel({ name: "memory", open: (stack) => Promise.resolve(stack.use(new MemoryBus())) });
