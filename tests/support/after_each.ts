/**
 * Ends what lib keeps on purpose beyond a bus or a server, so that Deno's checks for leaks report only the rest.
 * `deno task test` preloads this module, and `temporary.ts` imports it for a plain `deno test`.
 */
import { closeRemovedDescriptors } from "../../lib/backends/sqlite/stamp.ts";

const { setTimeout } = globalThis;

Deno.test.afterEach(async () => {
  // `stamp.ts` keeps the descriptor of a database that is in use or damaged, since closing it would release locks.
  closeRemovedDescriptors();
  // After a long burst, `event_loop.ts` and `handler_turns.ts` pause with a timer of 0 ms. No bus owns that timer.
  await new Promise((resolve) => setTimeout(resolve, 2));
});
