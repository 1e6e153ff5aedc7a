/** More interleavings of long searches with removals and late events, also in a directory. */
import { testOnLocalStores as test } from "../../../backends/store/local_store.ts";
import { checkPausedSearches } from "../../../backends/store/paused_search.ts";
import { steppedClock } from "../../../support/turns.ts";

for (const seed of [2, 3]) {
  test(`a search that pauses loses no event in silence, with the seed ${seed}`, async (bus, prune) => {
    using _clock = steppedClock(0.2);
    await checkPausedSearches(bus, prune, seed);
  });
}
