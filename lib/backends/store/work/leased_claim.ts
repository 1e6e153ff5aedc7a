/**
 * Takes a job for a worker that has only a lease, such as an HTTP client. It joins its group, claims the job and leases
 * it in one commit. A worker of `workers.ts` needs four commits for that, a lock and a subscription.
 *
 * @module
 */
import { isExpired } from "../../../core/event/headers.ts";
import { decodeTopic } from "../../../core/event/topic.ts";
import { selectUncovered } from "../../../core/work/group_filters.ts";
import type { LeasedJob, LeaseTerms, WorkRequest } from "../../../core/work/work.ts";
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";
import type { GroupHost } from "./group_host.ts";
import type { JobClient } from "./job_client.ts";
import { findGroup, type Group } from "./job_tables.ts";
import { claimUnderLease, settleLease } from "./leases.ts";
import { splitOptions, warnOfMissedEvents } from "./workers.ts";

/** Leases the next job. Returns `undefined` if none is ready, or if only a worker of `workers.ts` can deal with it. */
export async function claimLeased(
  host: GroupHost,
  client: JobClient,
  { group: name, filters, options }: WorkRequest,
  terms: LeaseTerms,
): Promise<LeasedJob | undefined> {
  const group = findGroup(client.sql, name);
  if (group === undefined || !isPlainJoin(group, filters)) return undefined;
  await host.update();
  // A claim would take the write lock from the publishers, even if it found nothing.
  if (client.isDrained(name) && host.readNextPage(group) === undefined) return undefined;
  client.serveLeases("worker");
  const request = { filters, position: group.position, process: null, ...splitOptions(options) };
  const { jobs: [row] = [], missedId } = await client.change(
    (store) => isPlainJoin(store.findGroup(name), filters) ? claimUnderLease(store, name, request, terms) : undefined,
    options.sync,
  ) ?? {};
  warnOfMissedEvents(host, name, missedId);
  if (row === undefined) return undefined;
  client.pace.markBusy();
  const event = tryOrUndefined(() => host.read(name, row.id));
  if (event !== undefined && !isExpired(event) && terms.mayTake(event)) return { event, attempt: row.failures + 1 };
  const lease = { id: row.id, topic: decodeTopic(row.topic), secret: terms.secret };
  await client.change((store) => settleLease(store, name, lease, { type: "release" }), options.sync);
}

/** Whether a worker neither creates nor widens a group, and need not take turns with others under a limit. */
function isPlainJoin(group: Group | undefined, filters: readonly string[] = []): boolean {
  if (group === undefined || group.isDeleting || group.paused) return false;
  const { rate, limit, limitPerId } = group.settings;
  return !(rate || limit || limitPerId) && selectUncovered(filters, group.filters).length === 0;
}
