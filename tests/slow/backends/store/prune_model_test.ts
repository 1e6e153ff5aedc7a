/** Further rounds of prune against its reference. */
import { useSlowCases } from "../../../support/slow_cases.ts";

useSlowCases();
await import("../../../backends/store/prune_model_test.ts");
