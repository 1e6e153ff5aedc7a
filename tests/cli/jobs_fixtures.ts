/** Fixtures that `jobs_test.ts` shares with the tests of `deno task test:all`. */
import assert from "node:assert/strict";
import type { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { ollie } from "../support/ollie.ts";

/** Creates a group with a dead job, a running one and a waiting one. Returns their ids. */
export async function threeJobs(bus: DirectoryBus): Promise<string[]> {
  const jobs = bus.work("g", ">", { worker: "me\n\ttoo", retries: 0 });
  const ids = [];
  for (const topic of ["a", "b", "c"]) ids.push((await bus.publish(topic, `payload ${topic}`)).id);
  await (await jobs.next()).value?.retry(0, "exit status 3\nlong story\nno disk");
  await jobs.next();
  return ids;
}

/** Runs `ollie jobs` and checks that it succeeds. */
export async function jobs(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await ollie(["jobs", ...args]);
  assert.deepEqual([code, stderr], [0, ""]);
  return stdout;
}
