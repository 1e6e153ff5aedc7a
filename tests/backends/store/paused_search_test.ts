/** A long search pauses, and other processes change the bus meanwhile. */
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { steppedClock } from "../../support/turns.ts";
import { checkPausedSearches } from "./paused_search.ts";

Deno.test("a search that pauses loses no event in silence", async () => {
  using _clock = steppedClock(0.2);
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`, { sync: false });
  await checkPausedSearches(bus, (options) => bus.prune(options), 1);
});
