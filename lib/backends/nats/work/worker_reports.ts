/**
 * Reports to an operator which workers a group has, and which jobs they handle. JetStream knows only how many jobs are
 * handled. Each worker answers a request with an empty message for itself, and with one message for each of its jobs.
 *
 * @module
 */
import type { JobStatus } from "../../../work/work.ts";
import { errors, type Subscription } from "../library.ts";
import type { DeliveredJob } from "./delivered_job.ts";
import type { GroupConsumer } from "./group_consumer.ts";

/** Maximum time for the first answer, in milliseconds. Each further one must come within 300 ms of the one before. */
const WAIT_MS = 1000;

/** Reports a worker and its jobs to each operator that asks, until the subscription is cancelled. */
export function reportWorker(consumer: GroupConsumer, jobs: ReadonlySet<DeliveredJob>): Subscription {
  return consumer.stream.connection.nats.subscribe(formatSubject(consumer), {
    callback: (error, question) => {
      if (error !== null) return;
      question.respond();
      for (const { status } of jobs) question.respond(JSON.stringify(status));
    },
  });
}

/** Returns the number of a group's workers, and their jobs. */
export async function askWorkers(consumer: GroupConsumer): Promise<{ workers: number; running: JobStatus[] }> {
  let workers = 0;
  const running: JobStatus[] = [];
  try {
    const options = { strategy: "stall", maxWait: WAIT_MS, noMux: true } as const;
    const answers = await consumer.stream.connection.nats.requestMany(formatSubject(consumer), "", options);
    for await (const answer of answers) {
      if (answer.data.length === 0) workers++;
      else running.push(answer.json());
    }
  } catch (error) {
    if (!(error instanceof errors.NoRespondersError)) throw error;
  }
  return { workers, running };
}

function formatSubject({ stream, group }: GroupConsumer): string {
  return `_ollie.workers.${stream.name}.${group}`;
}
