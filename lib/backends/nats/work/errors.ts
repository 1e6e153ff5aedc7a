/**
 * The errors of work groups on NATS. Ollie uses what JetStream offers, and refuses the rest. docs/reference/work.md has
 * the table.
 *
 * @module
 */
import { BusError } from "../../../bus/errors.ts";
import type { WorkOptions } from "../../../bus/work.ts";

/**
 * Checks the options of a worker. A value that turns a feature off passes.
 *
 * @param group name of its group
 * @param options the options
 * @throws {BusError} If NATS cannot honour one of them.
 */
export function checkNatsOptions(group: string, options: WorkOptions): void {
  const refusal = (option: string, reason: string) =>
    new BusError(
      `cannot work on the group ${group} with the option ${option}: ${reason}; leave it out, or use a directory`,
    );
  if (options.rate) throw refusal("rate", "NATS does not limit the rate of jobs");
  if (options.announce) throw refusal("announce", "NATS does not publish the end of a job");
  if (options.history) throw refusal("history", "NATS keeps no finished jobs");
  if (options.sync) throw refusal("sync", "NATS decides by its own configuration when it writes to its disk");
  if (options.limit) {
    throw refusal(
      "limit",
      "JetStream's max_ack_pending also counts retrying and dead jobs, which would stop the group",
    );
  }
  if (options.order === "topic") {
    throw new BusError(
      `cannot work on the group ${group} in the order of topics: JetStream hands the events of one topic to several ` +
        "workers at a time; leave the order out, or use a directory",
    );
  }
}

/**
 * Returns the error for an action that needs finished jobs.
 *
 * @param action a verb and its object
 */
export function noHistory(action: string): BusError {
  return new BusError(`cannot ${action}: NATS keeps no finished jobs; for a history of jobs, use a directory`);
}
