/**
 * Subscribes to a directory, and exits after its first event: `first_event.ts DIR latest|start|TIME`. Prints its peak
 * memory in MB.
 */
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { peakMemoryOf } from "./process.ts";

const [path, from] = Deno.args;
const bus = new DirectoryBus(path);
const events = bus.subscribe(">", { from: from === "latest" || from === "start" ? from : { since: from } });
await events.next();
console.log(peakMemoryOf(Deno.pid));
Deno.exit();
