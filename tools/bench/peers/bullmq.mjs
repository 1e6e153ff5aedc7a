/**
 * Lets a BullMQ worker run empty jobs. Prints the jobs a second. Arguments: the packages, the port, the number of jobs,
 * how many at a time, and optionally the bytes of a payload.
 */
import { createRequire } from "node:module";
import process from "node:process";

const [packages, port, count, concurrency, bytes] = process.argv.slice(2);
const require = createRequire(`${packages}/`);
const { Queue, Worker } = require("bullmq");
const Redis = require("ioredis");
const connection = { host: "127.0.0.1", port: Number(port) };
await new Redis(connection).config("SET", "appendfsync", "always");
const name = crypto.randomUUID();
// Ollie keeps the last thousand jobs, too.
const opts = { removeOnComplete: 1000 };
const queue = new Queue(name, { connection });
const toJob = (_, number) => ({ name, data: bytes ? "x".repeat(bytes) : number, opts });
for (let left = Number(count); left > 0; left -= 5000) {
  await queue.addBulk(Array.from({ length: Math.min(left, 5000) }, toJob));
}

const worker = new Worker(name, async () => {}, { connection, concurrency: Number(concurrency), autorun: false });
await worker.waitUntilReady();
const began = performance.now();
let done = 0;
worker.on("completed", () => {
  if (++done < count) return;
  console.log(Math.round(count / (performance.now() - began) * 1000));
  process.exit(0);
});
worker.run();
