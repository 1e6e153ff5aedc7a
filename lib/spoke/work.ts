/**
 * Jobs for a `Spoke`. This is a function beside the class, so that a page without jobs does not load their code.
 *
 * @module
 */
import { connectWorker, HubWorker } from "../backends/hub/hub_worker.ts";
import type { EventMap } from "../core/event/typed_events.ts";
import { toFilterList } from "../core/filter/filter.ts";
import { checkGroupName, type Jobs, type WorkOptions } from "../core/work/work.ts";
import { BusError } from "../platform/errors/bus_error.ts";
import { type Spoke, spokeInternals } from "./spoke.ts";

/**
 * Handles events as a worker of a group: each event is a job for one worker. The worker ends with the `Spoke`.
 *
 * With a URL, the worker has a connection of its own. If that is lost, the `signal` of each job is aborted, and the
 * worker joins the group again. A port, a `Worker` or an open socket carries one worker of each group.
 *
 * @param group name of the group, which is created if it is missing: letters, digits, `-` and `_`
 * @param filter the events of the group, the same for all its workers
 * `@default those that the group has, and ">" if it is new`
 * @throws {FilterError} If one of the filters is invalid.
 * @throws {BusError} If the name of the group is invalid, or its port has a worker of that group already.
 *
 * @example
 * ```ts
 * import { type Spoke, work } from "@ollie/ollie/spoke";
 *
 * async function logOrders(spoke: Spoke): Promise<void> {
 *   for await (const job of work(spoke, "log", "order.*")) {
 *     console.log(job.value());
 *     await job.ack();
 *   }
 * }
 * ```
 */
export function work<Events extends EventMap<Events>>(
  spoke: Spoke<Events>,
  group: string,
  filter?: string | readonly string[],
  options: WorkOptions = {},
): Jobs {
  const internals = spokeInternals.get(spoke);
  if (internals === undefined) {
    throw new TypeError("cannot take jobs: the first argument is not a Spoke; import Spoke and work from one module");
  }
  checkGroupName(group);
  const { client, signal } = internals;
  if ([...client.observers].some((worker) => worker instanceof HubWorker && worker.group === group)) {
    throw new BusError(
      "conflict",
      `cannot work on the group ${group}: ${client.name} has a worker of it already; read that one from several loops`,
    );
  }
  const request = { group, filters: filter === undefined ? undefined : toFilterList(filter), options };
  const cancel = () => void jobs.return();
  const onLeft = () => signal.removeEventListener("abort", cancel);
  const jobs = client.transport.canReconnect
    ? connectWorker(client.transport, request, onLeft)
    : new HubWorker(client, request, onLeft).jobs;
  signal.addEventListener("abort", cancel);
  if (signal.aborted) cancel();
  return jobs;
}
