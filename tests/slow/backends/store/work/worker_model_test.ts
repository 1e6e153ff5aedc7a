/** The model of workers with the locks of `ollie work`. These reap all child processes, so they need a file of their own. */
import { Attempts } from "../../../../../lib/cli/commands/work/attempts.ts";
import { ChildProcesses } from "../../../../../lib/cli/commands/work/children.ts";
import { IS_LINUX, readEnvironment } from "../../../../../lib/cli/commands/work/system.ts";
import { testWorkerModel } from "../../../../backends/store/work/worker_model.ts";

const environment = readEnvironment();

function openAttempts(stack: AsyncDisposableStack): Attempts {
  // The wait for a child does not keep the event loop alive.
  stack.adopt(setInterval(() => {}, 1000), clearInterval);
  return stack.use(new Attempts(stack.use(new ChildProcesses()), environment));
}

testWorkerModel(15, IS_LINUX ? openAttempts : undefined);
