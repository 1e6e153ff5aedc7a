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
const FIRST_RESPONSE_TIMEOUT_MS = 1000;

/** Reports a worker and its jobs to each operator that asks, until the subscription is cancelled. */
export function serveWorkerStatus(consumer: GroupConsumer, jobs: ReadonlySet<DeliveredJob>): Subscription {
  return consumer.stream.connection.nats.subscribe(formatSubject(consumer), {
    callback: (error, request) => {
      if (error !== null) return;
      request.respond();
      for (const { status } of jobs) request.respond(JSON.stringify(status));
    },
  });
}

/** Returns the number of a group's workers, and their jobs. */
export async function queryWorkers(consumer: GroupConsumer): Promise<{ workers: number; running: JobStatus[] }> {
  let workers = 0;
  const running: JobStatus[] = [];
  try {
    const options = { strategy: "stall", maxWait: FIRST_RESPONSE_TIMEOUT_MS, noMux: true } as const;
    const responses = await consumer.stream.connection.nats.requestMany(formatSubject(consumer), "", options);
    for await (const response of responses) {
      if (response.data.length === 0) workers++;
      else running.push(response.json());
    }
  } catch (error) {
    if (!(error instanceof errors.NoRespondersError)) throw error;
  }
  return { workers, running };
}

function formatSubject({ stream, group }: GroupConsumer): string {
  return `_ollie.workers.${stream.name}.${group}`;
}
