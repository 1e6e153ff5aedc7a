/**
 * Talks to one web `Worker` without a hub. Start it with `bun pair.mjs` or `deno run --allow-read pair.mjs`. In Node,
 * use `Worker` and `parentPort`, as pool.mjs does.
 *
 * A pair of Spokes has live events and requests, but no history, presence or jobs. Closing either `Spoke` closes both,
 * and leaves the worker running. Your own messages can share the worker: send objects, and ignore strings.
 *
 * Deno and browsers do not report that a web `Worker` has exited. Call `spoke.close()` or
 * `hub.removeConnection(worker)` yourself.
 */
import { Spoke } from "@ollie/ollie/spoke";

const worker = new Worker(new URL("shout.mjs", import.meta.url), { type: "module" });
const spoke = new Spoke(worker);
console.log((await spoke.request("shout", "hello")).detail); // HELLO
await spoke.close();
worker.terminate();
