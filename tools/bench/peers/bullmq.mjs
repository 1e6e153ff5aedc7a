/** Lets a BullMQ worker run empty jobs. Prints the jobs a second. Arguments: the packages, the port, the number of jobs, and how many at a time. */
import { createRequire } from "node:module";
import process from "node:process";

const [packages, port, count, concurrency] = process.argv.slice(2);
const require = createRequire(`${packages}/`);
const { Queue, Worker } = require("bullmq");
const Redis = require("ioredis");
const connection = { host: "127.0.0.1", port: Number(port) };
await new Redis(connection).config("SET", "appendfsync", "always");
const name = crypto.randomUUID();
// Ollie keeps the last thousand jobs, too.
const opts = { removeOnComplete: 1000 };
await new Queue(name, { connection }).addBulk(Array.from({ length: count }, (_, data) => ({ name, data, opts })));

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
