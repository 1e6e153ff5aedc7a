// A program that publishes each chunk of its input to a SQLite bus, and exits without closing the bus.
import { openBus } from "@ollie/ollie";

const bus = await openBus(`sqlite:${Deno.args[0]}`);
await bus.publish("color", "red");
const worker = bus.work("painters", "color", ({ detail }) => console.log(detail));
await worker.drain();
await worker.close();
for await (const chunk of Deno.stdin.readable) {
  bus.publish("color", chunk);
  console.log("sent");
}
