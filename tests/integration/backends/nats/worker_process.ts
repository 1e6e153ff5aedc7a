/**
 * A worker that takes one job of the group `g` and keeps it. Its argument is the address of the bus, with the stream
 * `EVENTS`.
 */
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";

const bus = new NatsBus(Deno.args[0], { stream: "EVENTS" });
const { value: job } = await bus.work("g").next();
if (job !== undefined) {
  console.log(`${job.text()} attempt ${job.attempt}`);
  job.signal.addEventListener("abort", () => console.log("lost"));
}
