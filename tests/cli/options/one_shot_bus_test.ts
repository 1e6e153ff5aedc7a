/** The bus of a command that waits for a server only for a limited time. */
import assert from "node:assert/strict";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { OneShotBus } from "../../../lib/cli/options/one_shot_bus.ts";

Deno.test("a OneShotBus has the inbox that its server assigns", async () => {
  const client = Object.assign(new MemoryBus(), { inbox: () => Promise.resolve("reply.ann") });
  await using bus = new OneShotBus(client, "ws://localhost", assert.fail);
  assert.equal(await bus.inbox?.(), "reply.ann");
});
