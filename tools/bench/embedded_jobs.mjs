/** Lets a worker of the npm package run empty jobs. Prints the jobs a second. Arguments: the bus, the number of jobs, and how many at a time. */
import process from "node:process";
import { openBus } from "@ollie/ollie";

const [address, count, concurrency] = process.argv.slice(2);
const bus = await openBus(address);
await Promise.all(Array.from({ length: count }, (_, number) => bus.publish("job", `${number}`)));

const { promise: lastJob, resolve } = Promise.withResolvers();
const began = performance.now();
let handled = 0;
const worker = bus.work("bench", "job", () => void (++handled === Number(count) && resolve()), {
  concurrency: Number(concurrency),
});
await lastJob;
// This waits until the end of each job is on the disk.
await worker.close();
console.log(Math.round(count / (performance.now() - began) * 1000));
await bus.close();
