/**
 * Reports to an operator which workers a group has, and which jobs they handle. Each worker answers a request.
 * JetStream knows only how many jobs are handled.
 *
 * @module
 */
import type { JobStatus } from "../../../bus/work.ts";
import { timeAt } from "../../../bus/event/time.ts";
import { errors } from "../library.ts";
import type { DeliveredJob } from "./delivered_job.ts";
import type { GroupConsumer } from "./group_consumer.ts";

/** Maximum time for the first answer, in milliseconds. Each further one must come within 300 ms of the one before. */
const WAIT_MS = 1000;

/** The jobs that a worker has. */
export type WorkerReport = readonly JobStatus[];

/**
 * A message with jobs of a worker. The first one is an array. If the jobs do not fit in one message, others follow.
 * These are objects, so that the number of arrays is the number of workers.
 */
type ReportPart = WorkerReport | { readonly more: WorkerReport };

/**
 * Reports a worker to each operator that asks.
 *
 * @param group its group
 * @param worker its name
 * @param jobs returns the jobs that it has
 * @returns ends the reports
 */
export function reportWorker(group: GroupConsumer, worker: string, jobs: () => Iterable<DeliveredJob>): () => void {
  const questions = group.stream.connection.nats.subscribe(subjectOf(group), {
    callback: (error, question) => {
      if (error !== null) return;
      const report: WorkerReport = Array.from(jobs(), ({ delivery, since }) => {
        const { event: { id, time, topic }, failures, record } = delivery;
        const reason = record?.reason === undefined ? {} : { reason: record.reason };
        return { id, time, topic, state: "running", failures, worker, since: timeAt(since), ...reason };
      });
      for (const part of partsOf(report, group.stream.connection.maxPayload)) question.respond(JSON.stringify(part));
    },
  });
  return () => questions.unsubscribe();
}

/** Asks the workers of a group for their reports. */
export async function askWorkers(group: GroupConsumer): Promise<readonly WorkerReport[]> {
  const reports: WorkerReport[] = [];
  const more: JobStatus[] = [];
  try {
    const answers = await group.stream.connection.nats.requestMany(subjectOf(group), "", {
      strategy: "stall",
      maxWait: WAIT_MS,
      noMux: true,
    });
    for await (const answer of answers) {
      const part: ReportPart = answer.json();
      if ("more" in part) more.push(...part.more);
      else reports.push(part);
    }
  } catch (error) {
    if (!(error instanceof errors.NoRespondersError)) throw error;
  }
  // It does not matter which worker these belong to.
  const [first = [], ...others] = reports;
  return more.length === 0 ? reports : [[...first, ...more], ...others];
}

/** Divides a report into messages that a server accepts. */
function partsOf(report: WorkerReport, maxPayload: number): ReportPart[] {
  const parts: JobStatus[][] = [[]];
  let length = 0;
  for (const job of report) {
    // A character takes up to three bytes.
    const added = 3 * JSON.stringify(job).length + 1;
    length += added;
    if (length > maxPayload / 2) {
      parts.push([]);
      length = added;
    }
    parts.at(-1)?.push(job);
  }
  const [first, ...rest] = parts;
  return [first, ...rest.map((more) => ({ more }))];
}

function subjectOf({ stream, group }: GroupConsumer): string {
  return `_ollie.workers.${stream.name}.${group}`;
}
