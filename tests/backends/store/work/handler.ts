/**
 * A worker of the tests, in a process of its own. For each job it locks a file, and reports if another worker has
 * locked it. It writes a line when it has handled the event. Its arguments are the bus, the group, a directory for the
 * locks, and the longest time that a job takes, in milliseconds.
 */
import { openRawBus } from "../../../../lib/backends/mod.ts";

const [address, group, locks, longestMs] = Deno.args;
const bus = await openRawBus(address);
const jobs = bus.work(group, "job.*", { retries: 1000, backoffMs: [1, 20] });
for await (const job of jobs) {
  const lock = Deno.openSync(`${locks}/${job.text()}`, { create: true, write: true });
  if (!lock.tryLockSync(true)) console.log(`two workers have ${job.text()}`);
  const longest = Number(longestMs);
  if (longest > 0) await new Promise((resolve) => setTimeout(resolve, Math.random() * longest));
  console.log(job.text());
  // Another worker can have the job as soon as this one has answered.
  lock.close();
  await job.ack();
}
