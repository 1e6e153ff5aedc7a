/** Runs `ollie work` in tests. */
import { OLLIE, Running } from "../../support/ollie.ts";

/** Starts `ollie work` and waits until it takes jobs. The command is a script for `sh`. */
export async function startWork(bus: string, options: readonly string[], script: string): Promise<Running> {
  const running = new Running([...OLLIE, "work", "-g", "g", ...options, bus, "--", "sh", "-c", script]);
  const line = await running.stderr.next();
  if (line === "ollie work: working on the group g") return running;
  await running[Symbol.asyncDispose]();
  throw new Error(`ollie work said ${line}`);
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
