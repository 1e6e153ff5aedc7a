/** The jobs of servers on NATS. */
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { checkRenewalAfterOutage } from "../../../servers/hub/routes/lease_outage.ts";
import { testServedJobs } from "../../../slow/backends/store/work/served_jobs.ts";
import { NatsServer } from "./nats_server.ts";
import "../../../../lib/backends/nats/mod.ts";

testServedJobs("NATS", async () => {
  await using stack = new AsyncDisposableStack();
  const server = stack.use(await NatsServer.start({ jetStream: true }));
  const bus = stack.use(new NatsBus(server.url(), { stream: "EVENTS" }));
  // The jobs of a killed hub wait for the consumer's ack-wait.
  await using jobs = bus.work("g");
  await jobs.ready;
  await server.administer(({ consumers }) => consumers.update("EVENTS", "work-g", { ack_wait: 3e9 }));
  return Object.assign(stack.move(), { bus, args: ["--stream", "EVENTS", server.url()] });
});

Deno.test("on NATS, a worker renews its lease at a hub that was down for longer", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await checkRenewalAfterOutage(server.url());
});
