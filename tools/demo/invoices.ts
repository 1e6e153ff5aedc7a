/**
 * The work group of the demo. It sends an invoice for each payment, through a mail server that fails now and then.
 *
 * @module
 */
import type { Bus, Job } from "../../mod.ts";

/** Name of the group. */
const GROUP = "invoices";

/** Number of workers. Each handles one job at a time. */
const CONCURRENCY = 4;

/** Maximum number of dead jobs. A demo may run for days, and a bus keeps the events of dead jobs. */
const MAX_DEAD_JOBS = 20;

/**
 * Starts the group's workers.
 *
 * @param stepMs time between two lines of a job's output, in milliseconds
 * @returns a promise that resolves once the group exists; `working` resolves when the bus closes, and rejects if a
 *   worker fails
 */
export async function startInvoices(bus: Bus, stepMs: number): Promise<{ readonly working: Promise<unknown> }> {
  const backoffMs = [5 * stepMs, 20 * stepMs] as const;
  // The failures are made up, and the dashboard shows them.
  const options = { retries: 2, backoffMs, limit: CONCURRENCY, onError() {} };
  let count = 0;
  const handleJob = async (job: Job) => {
    await sendInvoice(job, job.attempt === 1 ? ++count : 0, stepMs);
    const dead = await bus.jobs.jobs(GROUP, ["dead"]);
    if (dead.length > MAX_DEAD_JOBS) await bus.jobs.drop(GROUP, [dead[0].id]);
  };
  const workers = Array.from(
    { length: CONCURRENCY },
    (_, index) => bus.work(GROUP, "payment.settled", handleJob, { ...options, worker: `billing-${index + 1}` }),
  );
  await Promise.all(workers.map(({ ready }) => ready));
  return { working: Promise.all(workers.map(({ closed }) => closed)) };
}

/**
 * Handles one attempt. The first jobs are done, retried and dead, so that a visitor sees each at once.
 *
 * @param ordinal the number of the job, from 1 on; 0 after its first attempt
 */
async function sendInvoice(job: Job, ordinal: number, stepMs: number): Promise<void> {
  // A visitor can publish any payload.
  const [order = "o-0"] = /\bo-\d+/.exec(job.text()) ?? [];
  for (const line of [`loading order ${order}`, `rendering invoice-${order}.pdf`, "connecting to mail.example.com"]) {
    job.log(`${line}\n`);
    await new Promise((resolve) => setTimeout(resolve, stepMs));
    job.signal.throwIfAborted();
  }
  if (ordinal % 25 === 3) {
    job.log("550 mailbox does not exist\n");
    await job.fail("the address is wrong");
  } else if (ordinal % 6 === 2) {
    job.log("421 too many connections, try again later\n");
    throw new Error("the mail server is busy");
  } else {
    job.log("250 accepted for delivery\n");
  }
}
