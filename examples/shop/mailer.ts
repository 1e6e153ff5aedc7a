/** The worker that sends an invoice for each order. */
import { setTimeout } from "node:timers/promises";
import type { Bus, Job, Selected, Worker } from "@ollie/ollie";
import type { Events } from "./events.ts";

/** The group retries a job if this throws or the process dies, so it must be safe to run twice. */
async function sendInvoice(job: Job & Selected<Events, "order.placed:*">) {
  if (job.detail.cents === 0) return await job.fail("the order is empty"); // no retry can help
  await setTimeout(10, null, { signal: job.signal }); // stands for fetch(url, { signal: job.signal })
  console.log(`sent invoice ${job.detail.id} to ${job.name.id}`);
}

/** Starts the worker on any bus: a store, a `Spoke`, or `mem:` in a test. */
export function startMailer(bus: Bus<Events>): Worker {
  return bus.work("mail", "order.placed:*", sendInvoice, {
    concurrency: 8, // jobs at a time
    retries: 3, // after these, the job is dead
    backoffMs: [1000, 60_000], // the first and the longest wait before a retry
    timeoutMs: 30_000, // then job.signal is aborted, and the attempt has failed
    closeTimeoutMs: 5000, // close() waits so long for running jobs, and then gives them back
    onError: (error, job) => console.error(`attempt ${job.attempt} of order ${job.detail.id} failed:`, error),
  });
}
