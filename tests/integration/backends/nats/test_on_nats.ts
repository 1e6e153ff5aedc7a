/** Tests that each run on a NATS server of their own. */
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import type { NatsOptions } from "../../../../lib/backends/nats/options.ts";
import { NatsServer } from "./nats_server.ts";

/** Runs a test on a new server. */
export function testOnNats(
  name: string,
  options: NatsOptions,
  run: (bus: NatsBus, server: NatsServer, options: NatsOptions) => Promise<void>,
): void {
  Deno.test({
    name,
    fn: async () => {
      await using server = await NatsServer.start({ jetStream: true });
      await using bus = await NatsBus.open(server.url(), options);
      await run(bus, server, options);
    },
  });
}
