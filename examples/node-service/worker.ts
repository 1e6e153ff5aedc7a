/**
 * Runs only the workers. After each edit, each group has one worker, with the new code.
 *
 *     bun --hot worker.ts
 */
import { restartWorkers } from "./bus.ts";

restartWorkers();
