/** Runs `ollie work` in tests. */
import assert from "node:assert/strict";
import type { DirectoryBus } from "../../../lib/backends/mod.ts";
import type { JobStatus } from "../../../mod.ts";
import { until } from "../../support/deadline.ts";
import { OLLIE, Running } from "../../support/ollie.ts";

/** Starts `ollie work` and waits until it takes jobs. The command is a script for `sh`. */
export async function startWork(bus: string, options: readonly string[], script: string): Promise<Running> {
  const running = new Running([...OLLIE, "work", "-g", "g", ...options, bus, "--", "sh", "-c", script]);
  const line = await running.stderr.next();
  if (line === "ollie work: working on the group g") return running;
  await running[Symbol.asyncDispose]();
  throw new Error(`ollie work said ${line}`);
}

/** Waits until the only job of the group is in a state. */
export async function jobThatIs(state: JobStatus["state"], bus: DirectoryBus): Promise<JobStatus> {
  let job: JobStatus | undefined;
  await until(`a job that is ${state}`, async () => {
    [job] = await bus.groups.jobs("g");
    return job?.state === state;
  });
  return job ?? assert.fail();
}

/**
 * Returns the start of a script that prints `alone`, or `at once` if a process of an earlier attempt still runs.
 *
 * @param path a file for a lock, which all processes of the script inherit
 */
export function checkAlone(path: string): string {
  return `exec 9>${path}; flock -n 9 && echo alone || echo at once`;
}

/**
 * Returns whether a process runs. An exited one may stay in the system's table until its parent has read its status.
 */
export function isRunning(pid: number): boolean {
  try {
    return !/^State:\s+Z/m.test(Deno.readTextFileSync(`/proc/${pid}/status`));
  } catch {
    return false;
  }
}
