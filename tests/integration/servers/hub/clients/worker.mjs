// A worker of a group, by a Spoke: prints each job, and acknowledges it. It ends when the hub has recorded a job with the payload "last".
import { Spoke } from "../../../../../lib/spoke/mod.ts";

const [url, group, filter] = process.argv.slice(2);
const spoke = new Spoke(url);
const worker = spoke.work(group, filter, (job) => {
  console.log(job.topic, job.attempt, job.text());
  if (job.text() === "last") worker.close();
});
await worker.ready;
console.log("ready");
await worker.closed;
await spoke.close();
console.log("closed");
