/**
 * Reports to an operator which workers a group has, and which jobs they handle. JetStream knows only how many jobs are
 * handled. Each worker answers a request with one message for itself, and with one message for each of its jobs.
 *
 * @module
 */
import type { JobStatus, RawWorkOptions, WorkerStatus } from "../../../core/work/work.ts";
import { formatEpochMs } from "../../../platform/time/clock.ts";
import { errors, type Subscription } from "../library.ts";
import type { DeliveredJob } from "./delivered_job.ts";
import type { GroupConsumer } from "./group_consumer.ts";

/** Maximum time for the first answer, in milliseconds. Each further one must come within 300 ms of the one before. */
const FIRST_RESPONSE_TIMEOUT_MS = 1000;

type WorkerHead = Pick<WorkerStatus, "name" | "filters" | "address" | "since">;

/** One message of a worker. The key tells apart workers with the same name. */
type Report = { readonly key: string } & ({ readonly worker: WorkerHead } | { readonly job: JobStatus });

/** Reports a worker and its jobs to each operator that asks, until the subscription is cancelled. */
export function serveWorkerStatus(
  consumer: GroupConsumer,
  jobs: ReadonlySet<DeliveredJob>,
  filters: readonly string[] | undefined,
  { worker: name = "", proxy, address }: RawWorkOptions,
): Subscription {
  const { nats } = consumer.stream.connection;
  const key = crypto.randomUUID();
  const since = formatEpochMs(Date.now());
  return nats.subscribe(formatSubject(consumer), {
    callback: (error, request) => {
      if (error !== null) return;
      const send = (report: Report) => request.respond(JSON.stringify(report));
      send({ key, worker: { name, filters, address: proxy ? address : nats.info?.client_ip, since } });
      for (const { status } of jobs) send({ key, job: status });
    },
  });
}

/** Returns the connected workers of a group, with their jobs. */
export async function queryWorkers(consumer: GroupConsumer): Promise<WorkerStatus[]> {
  const workers = new Map<string, WorkerHead & { readonly jobs: JobStatus[] }>();
  try {
    const options = { strategy: "stall", maxWait: FIRST_RESPONSE_TIMEOUT_MS, noMux: true } as const;
    const responses = await consumer.stream.connection.nats.requestMany(formatSubject(consumer), "", options);
    for await (const response of responses) {
      const report = response.json<Report>();
      if ("worker" in report) workers.set(report.key, { ...report.worker, jobs: [] });
      else workers.get(report.key)?.jobs.push(report.job);
    }
  } catch (error) {
    if (!(error instanceof errors.NoRespondersError)) throw error;
  }
  return Array.from(workers.values(), (worker) => ({ ...worker, running: worker.jobs.length }));
}

function formatSubject({ stream, group }: GroupConsumer): string {
  return `_ollie.workers.${stream.name}.${group}`;
}
