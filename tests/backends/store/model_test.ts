/** The model of a bus on the local stores, with small sizes. No result may depend on a size. */
import { steppedClock } from "../../support/turns.ts";
import { importWithSizes } from "./sizes.ts";

// Needs its own isolate, since the sizes stay replaced.
const { compareWithModel } = await importWithSizes(() => import("./model.ts"), {
  CHUNK_SIZE: 8,
  MAX_RECENT_CHUNKS: 4,
  MAX_COMPARED_TOPICS: 8,
  MAX_CACHED_TOPICS: 4,
  MAX_TEXTS: 2,
  ROWS_PER_INSERT: 2,
  ROWS_PER_PAGE: 4,
  PAGE_SIZE: 3,
  SAMPLE_PERIOD: 3,
  STEP_SIZE: 8,
  SHORT_LOOKUP_STEPS: 2,
  SHORT_SEARCH_STEPS: 1,
});

Deno.test("a log of many chunks agrees with the model", async (t) => {
  // Long searches pause at the same steps on each machine.
  using _clock = steppedClock(0.05);
  await compareWithModel(t);
});
