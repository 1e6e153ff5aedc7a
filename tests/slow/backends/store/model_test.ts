/** Further runs of the model of a bus on the local stores, with small sizes. */
import { useSlowCases } from "../../../support/slow_cases.ts";

useSlowCases();
await import("../../../backends/store/model_test.ts");
