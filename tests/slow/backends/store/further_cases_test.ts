/** Further seeds of the models, and the tests of the store with hundreds of events on a directory. */
import { useSlowCases } from "../../../support/slow_cases.ts";

useSlowCases();
await import("../../../backends/directory/durability_test.ts");
await import("../../../backends/sqlite/durability_test.ts");
await import("../../../backends/store/copies_test.ts");
await import("../../../backends/store/first_read_test.ts");
await import("../../../backends/store/latest_pages_test.ts");
await import("../../../backends/store/many_topics_test.ts");
await import("../../../backends/store/work/backlog_ranges_test.ts");
await import("../../../backends/store/work/claim_model_test.ts");
await import("../../../backends/store/work/large_groups_test.ts");
