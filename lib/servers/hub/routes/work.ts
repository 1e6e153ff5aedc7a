/**
 * The handlers of the operations of work groups.
 *
 * @module
 */
import { readLossyText } from "../../../core/event/charset.ts";
import { type EventContent, readPayload } from "../../../core/event/event.ts";
import { PUBLISHED_BY } from "../../../core/event/headers.ts";
import { checkFilter, compileFilters, toFilterList } from "../../../core/filter/filter.ts";
import { unescapeProgramFilter } from "../../../core/filter/foreign_wildcard.ts";
import { RESULT } from "../../../core/work/fields.ts";
import { type LeaseAction, MAX_RESULT_LENGTH, shortenReason } from "../../../core/work/job.ts";
import {
  JOB_STATES,
  type JobDetails,
  type JobRange,
  type JobStatus,
  type RawWorkGroups,
} from "../../../core/work/work.ts";
import { isTurnOver, waitForTurn } from "../../../platform/async/fair_share.ts";
import { FairSingleFlight } from "../../../platform/async/single_flight.ts";
import { formatPortableJson } from "../../../platform/encoding/json.ts";
import { createPublicError } from "../../../platform/errors/bus_error.ts";
import { HttpError } from "../../../platform/network/http_error.ts";
import { createSizedResponse, createUncachedResponse } from "../../http/app.ts";
import { type BodyLimits, readBody, toEventHeaders } from "../../http/event_message.ts";
import type { Input } from "../api/operation.ts";
import type { Output } from "../api/schemas.ts";
import {
  type CHANGED_JOBS,
  DELETE_JOB,
  GET_JOB,
  GET_JOB_PAYLOAD,
  type GROUP,
  GROUP_CHANGES,
  type JOB,
  JOB_ACTIONS,
  JOB_CHANGES,
  type JOB_DETAILS,
  LIST_GROUPS,
  LIST_JOBS,
  LIST_WORKERS,
  MAX_IDS,
  REMOVE_FILTER,
  TAKE_JOB,
  type WORKER,
} from "../api/work.ts";
import { searchJobs } from "../search.ts";
import { type GroupRequest, HttpJobs } from "./jobs.ts";
import { PAYLOAD_SECURITY_HEADERS } from "./last_event.ts";
import { createTypedResponse, type Router } from "./router.ts";
import type { RequestContext } from "./stream.ts";

/** Number of jobs that a search reads before the next search has its turn. */
const JOBS_PER_TURN = 256;

/** Maximum limit that a store applies itself, in one step. */
const MAX_RANGE_JOBS = 1000;

type RequestBody = EventContent & { readonly payload: Uint8Array };

/** Answers the requests for the paths of work groups. */
export class WorkRoutes {
  readonly #limits: BodyLimits;
  readonly #jobs: HttpJobs;
  readonly #singleFlight = new FairSingleFlight();
  /** Serializes the searches, so that only one payload is in memory at a time. */
  readonly #searches = new FairSingleFlight();

  constructor(limits: BodyLimits, log: (message: string) => void, maxLeases?: number) {
    this.#limits = limits;
    this.#jobs = new HttpJobs(log, maxLeases);
  }

  /** Adds the routes of `/work`. */
  addTo(router: Router): void {
    router.add(LIST_GROUPS, (context) => this.#listGroups(context));
    router.add(LIST_JOBS, (context, input) => this.#listJobs(authorizeGroup(context, input), input));
    router.add(LIST_WORKERS, (context, input) => this.#listWorkers(authorizeGroup(context, input)));
    router.add(TAKE_JOB, (context, input) => this.#jobs.take(authorizeGroup(context, input), input));
    router.add(GET_JOB, async (context, input) => {
      const job = await findOwnJob(context, input) ??
        await this.#findJob(authorizeGroup(context, input), input.query.id);
      return createTypedResponse<typeof JOB_DETAILS>(job);
    });
    router.add(GET_JOB_PAYLOAD, (context, input) => this.#readPayload(authorizeGroup(context, input), input.query.id));
    router.add(REMOVE_FILTER, (context, input) => removeFilter(authorizeGroup(context, input), input.query.filter));
    for (const operation of GROUP_CHANGES) {
      router.add(operation, (context, input) => changeGroup(authorizeGroup(context, input), operation.action));
    }
    for (const operation of JOB_CHANGES) {
      router.add(operation, (context, input) => {
        const restart = !("restart" in input.query && input.query.restart === "false");
        const deadOnly = "state" in input.query && input.query.state === "dead";
        return this.#changeJobs(authorizeGroup(context, input), operation.action, { restart, deadOnly });
      });
    }
    // These routes come last, since the token of a lease matches each name above.
    for (const operation of [DELETE_JOB, ...JOB_ACTIONS]) {
      router.add(operation, async (context, input) => {
        const request = authorizeGroup(context, input);
        const action = toLeaseAction(operation.action, input, await this.#readBody(request));
        return await this.#jobs.settle(request, input.params.job, action);
      });
    }
  }

  /** Ends the waits for jobs. */
  close(): Promise<void> {
    return this.#jobs.close();
  }

  /** Lists the groups that the client may work in. */
  async #listGroups(context: RequestContext): Promise<Response> {
    const groups = await this.#singleFlight.runShared("", () => requireGroups(context).list());
    return createTypedResponse<typeof GROUP>(groups.filter(({ name }) => context.visitor.mayWork(name)));
  }

  /** Lists the workers of a group, with the jobs whose events the client may read. */
  async #listWorkers(context: GroupRequest): Promise<Response> {
    const { group, visitor } = context;
    const workers = await this.#singleFlight.runShared(`${group}/workers`, () => requireGroups(context).workers(group));
    return createTypedResponse<typeof WORKER>(workers.map((worker) => ({
      ...worker,
      address: visitor.mayReadAddresses ? worker.address : undefined,
      jobs: worker.jobs.filter(({ topic }) => visitor.mayRead(topic)),
    })));
  }

  /** Lists the jobs of a group whose events the client may read. */
  async #listJobs(context: GroupRequest, { query }: Input<typeof LIST_JOBS>): Promise<Response> {
    const { group, visitor } = context;
    const { state: requested = [], limit = Infinity, order, search } = query;
    const states = JOB_STATES.filter((state) => requested.includes(state));
    const filters = query.filter?.length ? toFilterList(query.filter.map(unescapeProgramFilter)) : undefined;
    let jobs: readonly Output<typeof JOB>[] = await this.#readJobs(context, {
      states: requested.length === 0 ? undefined : states,
      filters,
      order,
      // The dashboard asks for previews by an empty search, which each job matches.
      limit: search ? Infinity : limit,
    });
    if (search !== undefined) {
      jobs = await this.#searchJobs(context, jobs, search, limit);
      // The permissions may have changed during the search.
      await visitor.refresh();
      visitor.checkWork(group);
    }
    return await this.#singleFlight.runExclusive(async () => {
      const formattedJobs: string[] = [];
      for (const job of jobs) {
        if (formattedJobs.length >= limit) break;
        if (isTurnOver()) await waitForTurn();
        if (visitor.mayRead(job.topic)) formattedJobs.push(formatPortableJson(job));
      }
      return createUncachedResponse(`[${formattedJobs.join()}]\n`, "application/json");
    });
  }

  /** Returns enough jobs to fill the limit of a range with those that the client may read. */
  async #readJobs(context: GroupRequest, range: JobRange): Promise<readonly JobStatus[]> {
    const { group, visitor } = context;
    const { states, filters, order, limit } = range;
    const groups = requireGroups(context);
    const name = [group, ...states ?? []].join(" ");
    if (limit <= MAX_RANGE_JOBS) {
      const jobs = await this.#singleFlight.runShared(
        JSON.stringify([name, filters, order, limit]),
        () => groups.firstJobs(group, range),
      );
      if (jobs.length < limit || jobs.every(({ topic }) => visitor.mayRead(topic))) return jobs;
    }
    const all = await this.#singleFlight.runShared(name, () => groups.jobs(group, states));
    const matches = filters && compileFilters(filters);
    const jobs = matches ? all.filter(({ topic }) => matches(topic)) : all;
    return order === "newest" ? jobs.toReversed() : jobs;
  }

  /**
   * Searches jobs for a text. Reads only payloads that the client may read, so that the duration reveals nothing about
   * the others.
   */
  async #searchJobs(context: GroupRequest, jobs: readonly JobStatus[], search: string, limit: number) {
    const { group, visitor, request } = context;
    const found: Output<typeof JOB>[] = [];
    for (let at = 0; at < jobs.length && found.length < limit && !request.signal.aborted; at += JOBS_PER_TURN) {
      if (isTurnOver()) await waitForTurn();
      const readable = jobs.slice(at, at + JOBS_PER_TURN).filter(({ topic }) => visitor.mayRead(topic));
      const query = { search, limit: limit - found.length };
      found.push(
        ...await this.#searches.runExclusive(() => searchJobs(requireGroups(context), group, readable, query)),
      );
    }
    return found;
  }

  /** Looks a job up. A client that may not read its event must not discover that it exists. */
  async #findJob(context: GroupRequest, id: string): Promise<JobDetails> {
    const { group } = context;
    const job = await this.#singleFlight.runShared(`${group}/job/${id}`, () => requireGroups(context).job(group, id));
    if (job !== undefined && context.visitor.mayRead(job.topic)) return job;
    throw new HttpError(404, `the group ${group} has no job ${JSON.stringify(id)}, or does not remember it any more`);
  }

  /** Returns the payload of a job as a download, since it may be a web page that an untrusted client has published. */
  async #readPayload(context: GroupRequest, jobId: string): Promise<Response> {
    const { group } = context;
    const { id } = await this.#findJob(context, jobId);
    const payload = await this.#singleFlight.runShared(
      `${group}/payload/${id}`,
      () => requireGroups(context).payload(group, id),
    );
    if (payload === undefined) throw new HttpError(404, `the bus has removed the event ${JSON.stringify(id)}`);
    return createSizedResponse(payload, {
      headers: {
        ...PAYLOAD_SECURITY_HEADERS,
        "content-type": "application/octet-stream",
        "content-disposition": "attachment",
        "cache-control": "no-store",
      },
    });
  }

  /** Reads the body. That may take hours, in which the client may have lost the permission for the group. */
  async #readBody({ request, visitor, group }: GroupRequest): Promise<RequestBody> {
    // Most answers have no body. For any other, the access to `body` would create a stream.
    if (!request.headers.has("content-length") && request.body === null) return { payload: new Uint8Array() };
    const payload = await readBody(request, visitor, this.#limits);
    await visitor.refresh();
    visitor.checkWork(group);
    return { payload, headers: toEventHeaders(request.headers) };
  }

  async #changeJobs(
    context: GroupRequest,
    action: typeof JOB_CHANGES[number]["action"],
    { restart, deadOnly }: { readonly restart: boolean; readonly deadOnly: boolean },
  ): Promise<Response> {
    const { group, visitor } = context;
    const { payload, headers } = await this.#readBody(context);
    const lines = readLossyText(payload, headers).trim().split("\n", MAX_IDS + 1);
    if (lines.length > MAX_IDS) {
      throw new HttpError(
        413,
        `too many jobs to ${action}: a request may name at most ${MAX_IDS}; send the others in another request`,
      );
    }
    const ids = lines.map((line) => line.trim()).filter((line) => line !== "");
    // An empty list, such as that of a search without a result, must not stand for all jobs.
    const isAll = ids.includes("*");
    if (ids.length === 0 || (isAll && action === "cancel")) {
      const orAll = action === "cancel" ? "" : ", or * for all dead jobs";
      throw new HttpError(400, `no job to ${action}: send the ids of jobs, one a line${orAll}`);
    }
    const groups = requireGroups(context);
    const change = async (ids: readonly string[]) => {
      // The discarded jobs may have topics that a restricted client cannot see.
      const options = { restart, deadOnly: deadOnly || isAll, clearDiscarded: isAll && !visitor.isRestricted };
      const jobs = action === "cancel" ? groups.cancel(group, ids) : groups[action](group, ids, options);
      return createTypedResponse<typeof CHANGED_JOBS>({ jobs: await jobs });
    };
    if (!isAll && !visitor.isRestricted) return await change(ids);
    const requested = new Set(ids);
    const jobs = isAll
      ? await groups.jobs(group, ["dead"])
      : await (groups.findJobs?.(group, [...requested]) ?? groups.jobs(group, JOB_STATES));
    // A client changes only the jobs that it can see.
    const visibleJobs = jobs.filter(({ id, topic }) => (isAll || requested.has(id)) && visitor.mayRead(topic));
    return await change(visibleJobs.map(({ id }) => id));
  }
}

/** Refuses a client that may not work in the group of the path. */
function authorizeGroup(context: RequestContext, { params: { group } }: { params: { group: string } }): GroupRequest {
  context.visitor.checkWork(group);
  return { ...context, group };
}

/**
 * Looks a job up for its publisher, if that may not work in the group. It omits all text of the workers: their
 * names, output, results and errors. No error shows whether the group exists.
 */
async function findOwnJob({ visitor, bus }: RequestContext, { params: { group }, query }: Input<typeof GET_JOB>) {
  if (visitor.mayWork(group)) return undefined;
  const job = await bus.groups?.job(group, query.id).catch(() => undefined);
  if (job === undefined || !visitor.mayManage(job.headers?.[PUBLISHED_BY])) return undefined;
  const attempts = job.attempts.map((attempt) => ({
    ...attempt,
    worker: "",
    reason: undefined,
    output: "",
    skipped: 0,
  }));
  return { ...job, worker: undefined, reason: undefined, result: undefined, attempts };
}

/** Combines the parameters of an action with its body, which is the output, the result or the reason of an answer. */
function toLeaseAction(type: LeaseAction["type"], { query }: Input<typeof DELETE_JOB>, body: RequestBody): LeaseAction {
  if (type === "done") return { type, result: body.payload.length === 0 ? undefined : toResult(body) };
  if (type === "extend") return { type, leaseMs: query.lease };
  const text = readLossyText(body.payload, body.headers);
  if (type === "log") return { type, text, skipped: query.skipped ?? 0 };
  return { type, delayMs: query.delay, reason: shortenReason(text.trimEnd() || undefined) };
}

/** Returns a body as JSON, by the rule for the payload of an event. */
function toResult({ payload, headers }: RequestBody): string {
  const readable = readPayload(payload, headers);
  const result = readable && RESULT.parse(readable.json ? readable.text : JSON.stringify(readable.text));
  if (result !== undefined) return result;
  const [status, problem] = readable ? [413, `has more than ${MAX_RESULT_LENGTH} characters`] : [400, "is not text"];
  throw new HttpError(status, `cannot acknowledge the job: its result ${problem}; store it, and send its location`);
}

async function changeGroup(context: GroupRequest, action: "pause" | "resume" | "delete"): Promise<Response> {
  await requireGroups(context)[action](context.group);
  return new Response(null, { status: 204 });
}

async function removeFilter(context: GroupRequest, filter: string): Promise<Response> {
  checkFilter(filter);
  // A client changes only the jobs that it can see.
  context.visitor.checkSubscribe(filter);
  await requireGroups(context).removeFilter(context.group, filter);
  return new Response(null, { status: 204 });
}

function requireGroups({ bus }: RequestContext): RawWorkGroups {
  if (bus.groups !== undefined) return bus.groups;
  throw createPublicError(
    "unsupported",
    "the bus of this hub has no work groups; serve a directory, a SQLite bus, or NATS",
  );
}
