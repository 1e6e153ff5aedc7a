/**
 * Ends what lib keeps on purpose beyond a bus or a server, so that Deno's checks for leaks report only the rest.
 * `deno task test` preloads this module, and `temporary.ts` imports it for a plain `deno test`.
 */
import { hasWaitingTasks, queueMacrotask, yieldToEventLoop } from "../../lib/platform/async/event_loop.ts";
import { hasWaitingTurns } from "../../lib/platform/async/fair_share.ts";

const { setTimeout } = globalThis;

/** The slower tests may share a server whose clients always wait. */
const MAX_WAITS = 2000;

Deno.test.afterEach(async () => {
  // A static import would load the store before a test file can change its sizes.
  const { closeRemovedDescriptors } = await import("../../lib/backends/sqlite/lineage.ts");
  // `lineage.ts` keeps the descriptor of a database that is in use or damaged, since closing it would release locks.
  closeRemovedDescriptors();
  // The scheduler belongs to the process. It has a timer after a long burst, and for each account that sits out.
  let waits = 0;
  do {
    await new Promise((resolve) => setTimeout(resolve, 2));
    // These wait for the end of a pause in either of its queues.
    await Promise.all([yieldToEventLoop(), new Promise<void>(queueMacrotask)]);
  } while ((hasWaitingTurns() || hasWaitingTasks()) && ++waits < MAX_WAITS);
});
