/** A work group for the tests of `ollie jobs`. */
import assert from "node:assert/strict";
import type { DirectoryBus } from "../../../lib/backends/mod.ts";
import { callOllie } from "../../support/shared_process.ts";

/** Creates a group with a dead job, a running one and a waiting one. Returns their ids. */
export async function threeJobs(bus: DirectoryBus): Promise<string[]> {
  const jobs = bus.work("g", ">", { worker: "me\n\ttoo", retries: 0 });
  const ids = [];
  for (const topic of ["a", "b", "c"]) ids.push((await bus.publish(topic, `payload ${topic}`)).id);
  await (await jobs.next()).value?.retry({ delayMs: 0, reason: "exit status 3\nlong story\nno disk" });
  await jobs.next();
  return ids;
}

/** Runs `ollie jobs` and checks that it succeeds. */
export async function jobs(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await callOllie(["jobs", ...args]);
  assert.deepEqual({ code, stderr }, { code: 0, stderr: "" });
  return stdout;
}
