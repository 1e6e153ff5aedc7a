/**
 * Lets a worker of the npm package run empty jobs. Prints the jobs a second. Arguments: the bus, the number of jobs, how
 * many at a time, and optionally the bytes of a payload and the size of a batch.
 */
import process from "node:process";
import { openBus } from "@ollie/ollie";

const [address, count, concurrency, bytes, batchSize] = process.argv.slice(2);
const bus = await openBus(address);
const publish = (_, number) => bus.publish("job", bytes ? "x".repeat(bytes) : `${number}`);
for (let left = Number(count); left > 0; left -= 500) {
  await Promise.all(Array.from({ length: Math.min(left, 500) }, publish));
}

const { promise: lastJob, resolve } = Promise.withResolvers();
const began = performance.now();
let handled = 0;
const handle = (jobs) => void ((handled += jobs.length ?? 1) === Number(count) && resolve());
const options = { concurrency: Number(concurrency) };
const worker = batchSize
  ? bus.workInBatches("bench", "job", handle, { ...options, batchSize: Number(batchSize) })
  : bus.work("bench", "job", handle, options);
// Without a drain, the last batch would wait for more jobs.
if (batchSize) worker.drain().catch(() => {});
await lastJob;
// This waits until the end of each job is on the disk.
await worker.close();
console.log(Math.round(count / (performance.now() - began) * 1000));
await bus.close();
