/**
 * The HTTP paths of work groups.
 *
 * | request | what it does |
 * | --- | --- |
 * | `GET /work` | lists the groups |
 * | `GET /work/GROUP` | lists the jobs of a group |
 * | `GET /work/GROUP/job` or `payload` | looks a job up by `?id=` |
 * | `POST /work/GROUP` | waits for a job |
 * | `POST /work/GROUP/JOB/done`, `retry`, `fail` or `release` | answers it |
 * | `DELETE /work/GROUP/JOB` | the same as `done` |
 * | `POST /work/GROUP/JOB/extend` or `log` | keeps the job, or adds to its output |
 * | `POST /work/GROUP/retry`, `drop` or `cancel` | changes jobs by their ids |
 * | `POST /work/GROUP/pause` or `resume` | changes the group |
 * | `DELETE /work/GROUP` | deletes the group |
 *
 * @module
 */
import { isTimeSliceOver, yieldToEventLoop } from "../../async/event_loop.ts";
import { SingleFlight } from "../../async/single_flight.ts";
import { checkMayWork } from "../../auth/client_access.ts";
import { formatPortableJson } from "../../encoding/json.ts";
import { BusError } from "../../errors/bus_error.ts";
import { addRoute, type App, type AppContext, createSizedResponse, createUncachedResponse } from "../../http/app.ts";
import { type BodyLimits, readBody } from "../../http/event_message.ts";
import { HttpError } from "../../network/http_error.ts";
import { checkGroupName, JOB_STATES, type JobDetails, type WorkGroups } from "../../work/work.ts";
import { type GroupRequest, HttpJobs } from "./jobs.ts";
import { PAYLOAD_SECURITY_HEADERS } from "./last_event.ts";
import { parseLimit, parseQuery, readParameter, type RequestContext } from "./stream.ts";

/** Actions on a job that have a path of their own. */
const WORKER_ACTIONS = ["done", "retry", "fail", "release", "extend", "log"] as const;

/** The changes that an operator makes to jobs. */
const OPERATOR_ACTIONS = ["retry", "drop", "cancel"] as const;

/** Maximum number of jobs that one request names. It takes 10 ms to read so many lines. */
const MAX_IDS = 100_000;

/** Answers the requests for the paths of work groups. */
export class WorkRoutes {
  readonly #limits: BodyLimits;
  readonly #jobs: HttpJobs;
  readonly #singleFlight = new SingleFlight();

  /**
   * @param limits of the bodies
   * @param log receives messages for the operator
   */
  constructor(limits: BodyLimits, log: (message: string) => void) {
    this.#limits = limits;
    this.#jobs = new HttpJobs(log);
  }

  /**
   * Adds the routes.
   *
   * @param app the hub's routes
   * @param createRequestContext finds the client of a request
   */
  addTo<Socket>(
    app: App<Socket>,
    createRequestContext: (context: AppContext<Socket>) => Promise<RequestContext>,
  ): void {
    const createGroupHandler =
      (respond: (context: GroupRequest) => Promise<Response>) => async (appContext: AppContext<Socket>) => {
        const { group, token } = appContext.req.param();
        const context = await createRequestContext(appContext);
        checkGroupName(group);
        checkMayWork(context.access, group);
        return await respond({ ...context, request: appContext.req.raw, group, token });
      };
    addRoute(app, "/work", {
      GET: async (appContext) => this.#listGroups(appContext.req.raw, await createRequestContext(appContext)),
    });
    addRoute(app, "/work/:group", {
      GET: createGroupHandler((context) => this.#listJobs(context)),
      POST: createGroupHandler((context) => this.#jobs.take(context)),
      DELETE: createGroupHandler((context) => changeGroup(context, "delete")),
    });
    addRoute(app, "/work/:group/job", {
      GET: createGroupHandler((context) => this.#findJob(context).then(createJsonResponse)),
    });
    addRoute(app, "/work/:group/payload", { GET: createGroupHandler((context) => this.#readPayload(context)) });
    for (const action of ["pause", "resume"] as const) {
      addRoute(app, `/work/:group/${action}`, { POST: createGroupHandler((context) => changeGroup(context, action)) });
    }
    for (const action of OPERATOR_ACTIONS) {
      addRoute(app, `/work/:group/${action}`, {
        POST: createGroupHandler((context) => this.#changeJobs(context, action)),
      });
    }
    const settle = (type: typeof WORKER_ACTIONS[number]) =>
      createGroupHandler(async (context) => this.#jobs.settle(context, type, await this.#readText(context)));
    addRoute(app, "/work/:group/:token", { DELETE: settle("done") });
    for (const type of WORKER_ACTIONS) addRoute(app, `/work/:group/:token/${type}`, { POST: settle(type) });
    app.all("/work/*", ({ req }) => {
      throw new HttpError(
        404,
        `there is no ${req.path} here: a job is /work/GROUP/JOB, and its answers are ${WORKER_ACTIONS.join(", ")}`,
      );
    });
  }

  /** Ends the waits for jobs. */
  close(): Promise<void> {
    return this.#jobs.close();
  }

  /** Lists the groups that the client may work in. */
  async #listGroups(request: Request, context: RequestContext): Promise<Response> {
    parseQuery(request, []);
    const groups = await this.#singleFlight.runShared("", () => requireGroups(context).list());
    return createJsonResponse(groups.filter(({ name }) => context.access?.mayWork(name) ?? true));
  }

  /** Lists the jobs of a group whose events the client may read. */
  async #listJobs(context: GroupRequest): Promise<Response> {
    const { request, group } = context;
    const parameters = parseQuery(request, ["state", "limit", "order"], "state");
    const limit = readParameter(parameters, "limit", parseLimit, "a number of jobs, at least 1") ?? Infinity;
    const order = parameters.get("order") ?? "oldest";
    if (order !== "oldest" && order !== "newest") throw new HttpError(400, "order= takes oldest or newest");
    const requested = parameters.getAll("state");
    const states = JOB_STATES.filter((state) => requested.includes(state));
    if (states.length < new Set(requested).size) throw new HttpError(400, `state= takes ${JOB_STATES.join(", ")}`);
    const jobs = await this.#singleFlight.runShared(
      [group, ...states].join(" "),
      () => requireGroups(context).jobs(group, requested.length === 0 ? undefined : states),
    );
    return await this.#singleFlight.runExclusive(async () => {
      const formattedJobs: string[] = [];
      for (const job of order === "newest" ? jobs.toReversed() : jobs) {
        if (formattedJobs.length >= limit) break;
        if (isTimeSliceOver()) await yieldToEventLoop();
        if (context.access?.mayRead(job.topic) ?? true) formattedJobs.push(formatPortableJson(job));
      }
      return createUncachedResponse(`[${formattedJobs.join()}]\n`, "application/json");
    });
  }

  /** Looks a job up. A client that may not read its event must not discover that it exists. */
  async #findJob(context: GroupRequest): Promise<JobDetails> {
    const { request, group } = context;
    const id = parseQuery(request, ["id"]).get("id");
    if (id === null) throw new HttpError(400, "cannot look a job up without its id: add ?id=ID");
    const job = await this.#singleFlight.runShared(`${group}/job/${id}`, () => requireGroups(context).job(group, id));
    if (job !== undefined && (context.access?.mayRead(job.topic) ?? true)) return job;
    throw new HttpError(404, `the group ${group} has no job ${JSON.stringify(id)}, or does not remember it any more`);
  }

  /** Returns the payload of a job as a download, since it may be a web page that an untrusted client has published. */
  async #readPayload(context: GroupRequest): Promise<Response> {
    const { group } = context;
    const { id } = await this.#findJob(context);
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

  /** Reads the body as text. That may take hours, in which the client may have lost the permission for the group. */
  async #readText({ request, group, getCurrentAccess }: GroupRequest): Promise<string> {
    const text = new TextDecoder().decode(await readBody(request, this.#limits));
    checkMayWork(await getCurrentAccess(), group);
    return text;
  }

  async #changeJobs(context: GroupRequest, action: typeof OPERATOR_ACTIONS[number]): Promise<Response> {
    const { request, group, access } = context;
    parseQuery(request, []);
    const text = await this.#readText(context);
    const lines = text.trim().split("\n", MAX_IDS + 1);
    if (lines.length > MAX_IDS) {
      throw new HttpError(
        413,
        `too many jobs to ${action}: a request names ${MAX_IDS}; send the others in another one`,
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
    if (!isAll && access?.mayDoEverything !== false) {
      return createJsonResponse({ jobs: await groups[action](group, ids) });
    }
    const requested = new Set(ids);
    const jobs = await groups.jobs(group, isAll ? ["dead"] : JOB_STATES);
    // A client changes only the jobs that it can see.
    const visibleJobs = jobs.filter(({ id, topic }) =>
      (isAll || requested.has(id)) && (access?.mayRead(topic) ?? true)
    );
    return createJsonResponse({ jobs: await groups[action](group, visibleJobs.map(({ id }) => id)) });
  }
}

async function changeGroup(context: GroupRequest, action: "pause" | "resume" | "delete"): Promise<Response> {
  parseQuery(context.request, []);
  await requireGroups(context)[action](context.group);
  return new Response(null, { status: 204 });
}

function requireGroups({ bus }: RequestContext): WorkGroups {
  if (bus.groups !== undefined) return bus.groups;
  throw new BusError(
    "unsupported",
    "the bus of this hub has no work groups; serve a directory, a database, or NATS with a stream",
  );
}

function createJsonResponse(value: unknown): Response {
  return createUncachedResponse(`${formatPortableJson(value)}\n`, "application/json");
}
