/** A few runs of the model of workers. tests/slow has more, with frozen workers. */
import { testWorkerModel } from "./worker_model.ts";

testWorkerModel(2);
