// A worker of a group, by a Spoke: prints each job, and acknowledges it. It ends when the hub has recorded a job with the payload "last".
import { Spoke } from "../../../../../lib/spoke/mod.ts";

const [url, group, filter] = process.argv.slice(2);
const spoke = new Spoke(url);
const jobs = spoke.work(group, filter);
await jobs.ready;
console.log("ready");
for await (const job of jobs) {
  console.log(job.topic, job.attempt, job.text());
  await job.ack();
  if (job.text() === "last") break;
}
await spoke.close();
console.log("closed");
