/**
 * The shop's events and workers.
 *
 * Each order is a job for the group `invoices`. If the handler throws, or the process is killed, the job is retried.
 * The reminder is a delayed event. It waits in the bus, so it outlasts a restart, too.
 */
import type { Bus } from "@ollie/ollie";

type Order = [id: string, order: { cents: number }];

/** The id and the value of each type of event. TypeScript checks the names, and knows `job.detail`. */
export type Events = { "order.placed": Order; "order.invoiced": Order; "order.paid": Order; "order.overdue": Order };

export const REMIND_AFTER_MS = 10_000;

/** Starts the workers. They close with the bus, or when `signal` is aborted. */
export function startWorkers(bus: Bus<Events>, signal?: AbortSignal) {
  const invoices = bus.work("invoices", "order.placed:*", async (job) => {
    // Send the invoice here. Pass job.signal to fetch and other long calls.
    const { id } = job.name;
    // With a key, a second attempt replaces the reminder of the first.
    await bus.publish(`order.overdue:${id}`, job.detail, { delayMs: REMIND_AFTER_MS, key: "reminder" });
    await bus.publish(`order.invoiced:${id}`, job.detail);
  }, { concurrency: 8, closeTimeoutMs: 5000, signal });

  const payments = bus.work("payments", "order.paid:*", async (job) => {
    await bus.later.cancel({ name: `order.overdue:${job.name.id}`, key: "reminder" });
  }, { signal });

  return { invoices, payments };
}
