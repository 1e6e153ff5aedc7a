// Prints the first occurrence of a recurring event.
import { openBus } from "@ollie/ollie";

await using bus = await openBus("mem:");
await using events = bus.subscribe("clock");
await bus.publish("clock", "tick", { cron: "* * * * * *", timeZone: "UTC" });
console.log((await events.next()).value.text());
