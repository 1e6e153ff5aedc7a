/** Shares jobs among three threads, and prints their answers. */
import { Worker } from "node:worker_threads";
import { bus, hub } from "./hub.mjs";

const started = bus.subscribe("started");
const threads = [1, 2, 3].map(() => new Worker(new URL("square.mjs", import.meta.url)));
for (const thread of threads) hub.addConnection(thread);
// mem: stores no events, so wait until a thread has created the group.
await started.next();

const answers = await Promise.all([2, 3, 4, 5].map((number) => bus.request("square", number)));
console.log(answers.map(({ detail }) => detail).join(" ")); // 4 9 16 25

await Promise.all(threads.map((thread) => thread.terminate()));
await hub.close();
await bus.close();
