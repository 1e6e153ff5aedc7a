// Publishes and receives an event on each bus of its arguments, which need the import of a subpath.
import { openBus } from "@ollie/ollie";
import "@ollie/ollie/nats";
import "@ollie/ollie/redis";

for (const address of Deno.args) {
  await using bus = await openBus(address);
  await using colors = bus.subscribe("color");
  await colors.ready;
  await bus.publish("color", "red");
  console.log((await colors.next()).value?.text());
}
