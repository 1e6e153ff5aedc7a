// A program that publishes each chunk of its input to a database, and exits without closing the bus.
import { SqliteBus } from "@ollie/ollie/unstable/backend";

const bus = new SqliteBus(Deno.args[0] ?? "");
await bus.publish("color", "red");
const jobs = bus.work("painters");
const { value: job } = await jobs.next();
await job?.ack();
await jobs.return();
console.log(job?.text());
for await (const chunk of Deno.stdin.readable) {
  bus.publish("color", chunk);
  console.log("sent");
}
