/**
 * Jobs that reach a worker without their filter. JetStream hands each job of a consumer to any of its workers.
 *
 * Such a worker passes the job on at once, and JetStream serves the idle workers in turn. If the job comes back to the
 * same worker, no idle one has its filter. It then waits, longer after each such round. A worker that joins with the
 * filter ends the wait. None of this counts as an attempt.
 *
 * @module
 */
import { computeBackoffMs } from "../../../platform/async/timers.ts";
import { parseEventId } from "../event_id.ts";
import { type Delivery, formatNak, type GroupContext } from "./delivered_job.ts";
import { type JobRecord, toRecord } from "./job_records.ts";

/** The first and the longest wait between two rounds, in milliseconds. */
const ROUND_DELAY_MS = [200, 300_000] as const;

/** A job that is due within this time is not recalled, in milliseconds. A worker might have it by then. */
const RECALL_MARGIN_MS = 2000;

/**
 * Returns the record of a job that a worker passes on.
 *
 * @param worker a key that no other worker has
 */
export function toPassedRecord({ event, deliveries, record }: Delivery, worker: string): JobRecord {
  const { id, time, topic } = event;
  const { failures = 0, reason, passes: { rounds, workers } = { rounds: 0, workers: [] } } = record ?? {};
  const endsRound = workers.includes(worker);
  const delayMs = endsRound ? Math.ceil(computeBackoffMs(rounds, ...ROUND_DELAY_MS)) : 0;
  return {
    ...toRecord({ id, time, topic, deliveries, failures, reason }, delayMs),
    state: failures > 0 ? "retrying" : "waiting",
    passes: endsRound ? { rounds: rounds + 1, workers: [] } : { rounds, workers: [...workers, worker] },
  };
}

/** Ends the wait of the passed jobs that a worker may take, until the signal is aborted. */
export async function recallPassedJobs(
  { consumer, records }: GroupContext,
  matches: (topic: string) => boolean,
  signal: AbortSignal,
): Promise<void> {
  const isWaiting = ({ passes, due }: JobRecord) => passes !== undefined && due > Date.now() + RECALL_MARGIN_MS;
  const passed = (await records.list(consumer.group)).filter((record) => isWaiting(record) && matches(record.topic));
  const info = passed.length === 0 ? undefined : await consumer.fetchInfo();
  for (const { sequence } of passed.map(({ id }) => parseEventId(id))) {
    if (info === undefined || signal.aborted) return;
    // Only the worker that changes the record recalls the job. A second message would take it from its next worker.
    const recall = (record: JobRecord) =>
      isWaiting(record) ? { ...record, due: Date.now(), passes: undefined } : undefined;
    const { before, after } = await records.update(consumer.group, sequence, recall);
    if (after !== before) await consumer.sendAckBySequence(info, sequence, formatNak(0));
  }
}
