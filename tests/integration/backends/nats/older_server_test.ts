/**
 * The main tests again, on the `nats-server` of the distribution. That of Debian 12 is 2.9, the oldest that Ollie
 * supports.
 */
import { AckPolicy } from "../../../../lib/backends/nats/library.ts";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { NatsServer } from "./nats_server.ts";

// Each test file has its own copy of the modules.
NatsServer.program = "nats-server";
await import("./conformance_test.ts");
await import("./dead_jobs_test.ts");
await import("./expiry_test.ts");
await import("./period_test.ts");
await import("./retention_test.ts");
await import("./stream_search_test.ts");
await import("./subjects_test.ts");
await import("./work_groups_test.ts");

Deno.test("an operator's stream on NATS 2.9 opens while other programs delete their consumers", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await server.administer(({ streams }) => streams.add({ name: "EVENTS", subjects: ["ollie.>"] }));
  let isDone = false;
  const others = Array.from({ length: 8 }, () =>
    server.administer(async ({ consumers }) => {
      while (!isDone) {
        const { name } = await consumers.add("EVENTS", { ack_policy: AckPolicy.None, mem_storage: true });
        await consumers.delete("EVENTS", name);
      }
    }));
  try {
    for (let count = 0; count < 100; count++) {
      await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
      await bus.ping();
    }
  } finally {
    isDone = true;
    await Promise.all(others);
  }
});
