/** A work group for the tests of `ollie jobs`. */
import type { DirectoryBus } from "../../../lib/backends/directory/mod.ts";
import { succeed } from "../../support/ollie.ts";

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
export function jobs(...args: string[]): Promise<string> {
  return succeed("jobs", ...args);
}
