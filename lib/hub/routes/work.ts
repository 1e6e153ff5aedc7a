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
import { isTurnOver, yieldToEventLoop } from "../../async/event_loop.ts";
import { SingleFlight } from "../../async/single_flight.ts";
import { checkMayWork } from "../../auth/client_access.ts";
import { formatPortableJson } from "../../encoding/json.ts";
import { BusError } from "../../errors/bus_error.ts";
import { type App, type AppContext, route, sizedResponse, uncached } from "../../http/app.ts";
import { type BodyLimits, readBody } from "../../http/event_message.ts";
import { HttpError } from "../../network/http_error.ts";
import { checkGroupName, JOB_STATES, type JobDetails, type WorkGroups } from "../../work/work.ts";
import { type GroupRequest, HttpJobs } from "./jobs.ts";
import { PAYLOAD_SECURITY } from "./last_event.ts";
import { parametersOf, parseLimit, readParameter, type RequestContext } from "./stream.ts";

/** Actions on a job that have a path of their own. */
const ACTIONS = ["done", "retry", "fail", "release", "extend", "log"] as const;

/** The changes that an operator makes to jobs. */
const CHANGES = ["retry", "drop", "cancel"] as const;

/** Maximum number of jobs that one request names. It takes 10 ms to read so many lines. */
const MAX_IDS = 100_000;

/** Answers the requests for the paths of work groups. */
export class WorkPaths {
  readonly #limits: BodyLimits;
  readonly #jobs: HttpJobs;
  readonly #lists = new SingleFlight();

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
   * @param contextOf finds the client of a request
   */
  addTo<Socket>(app: App<Socket>, contextOf: (context: AppContext<Socket>) => Promise<RequestContext>): void {
    const inGroup = (respond: (context: GroupRequest) => Promise<Response>) => async (routed: AppContext<Socket>) => {
      const { group, token } = routed.req.param();
      const context = await contextOf(routed);
      checkGroupName(group);
      checkMayWork(context.access, group);
      return await respond({ ...context, request: routed.req.raw, group, token });
    };
    route(app, "/work", { GET: async (routed) => this.#listGroups(routed.req.raw, await contextOf(routed)) });
    route(app, "/work/:group", {
      GET: inGroup((context) => this.#listJobs(context)),
      POST: inGroup((context) => this.#jobs.take(context)),
      DELETE: inGroup((context) => changeGroup(context, "delete")),
    });
    route(app, "/work/:group/job", { GET: inGroup((context) => this.#findJob(context).then(json)) });
    route(app, "/work/:group/payload", { GET: inGroup((context) => this.#readPayload(context)) });
    for (const action of ["pause", "resume"] as const) {
      route(app, `/work/:group/${action}`, { POST: inGroup((context) => changeGroup(context, action)) });
    }
    for (const action of CHANGES) {
      route(app, `/work/:group/${action}`, { POST: inGroup((context) => this.#change(context, action)) });
    }
    const settle = (type: typeof ACTIONS[number]) =>
      inGroup(async (context) => this.#jobs.settle(context, type, await this.#readText(context)));
    route(app, "/work/:group/:token", { DELETE: settle("done") });
    for (const type of ACTIONS) route(app, `/work/:group/:token/${type}`, { POST: settle(type) });
    app.all("/work/*", ({ req }) => {
      throw new HttpError(
        404,
        `there is no ${req.path} here: a job is /work/GROUP/JOB, and its answers are ${ACTIONS.join(", ")}`,
      );
    });
  }

  /** Ends the waits for jobs. */
  close(): Promise<void> {
    return this.#jobs.close();
  }

  /** Lists the groups that the client may work in. */
  async #listGroups(request: Request, context: RequestContext): Promise<Response> {
    parametersOf(request, []);
    const groups = await this.#lists.get("", () => findGroups(context).list());
    return json(groups.filter(({ name }) => context.access?.mayWork(name) ?? true));
  }

  /** Lists the jobs of a group whose events the client may read. */
  async #listJobs(context: GroupRequest): Promise<Response> {
    const { request, group } = context;
    const parameters = parametersOf(request, ["state", "limit", "order"], "state");
    const limit = readParameter(parameters, "limit", parseLimit, "a number of jobs, at least 1") ?? Infinity;
    const order = parameters.get("order") ?? "oldest";
    if (order !== "oldest" && order !== "newest") throw new HttpError(400, "order= takes oldest or newest");
    const named = parameters.getAll("state");
    const states = JOB_STATES.filter((state) => named.includes(state));
    if (states.length < new Set(named).size) throw new HttpError(400, `state= takes ${JOB_STATES.join(", ")}`);
    const jobs = await this.#lists.get(
      [group, ...states].join(" "),
      () => findGroups(context).jobs(group, named.length === 0 ? undefined : states),
    );
    return await this.#lists.inTurn(async () => {
      const listed: string[] = [];
      for (const job of order === "newest" ? jobs.toReversed() : jobs) {
        if (listed.length >= limit) break;
        if (isTurnOver()) await yieldToEventLoop();
        if (context.access?.mayRead(job.topic) ?? true) listed.push(formatPortableJson(job));
      }
      return uncached(`[${listed.join()}]\n`, "application/json");
    });
  }

  /** Looks a job up. A client that may not read its event must not discover that it exists. */
  async #findJob(context: GroupRequest): Promise<JobDetails> {
    const { request, group } = context;
    const id = parametersOf(request, ["id"]).get("id");
    if (id === null) throw new HttpError(400, "cannot look a job up without its id: add ?id=ID");
    const job = await this.#lists.get(`${group}/job/${id}`, () => findGroups(context).job(group, id));
    if (job !== undefined && (context.access?.mayRead(job.topic) ?? true)) return job;
    throw new HttpError(404, `the group ${group} has no job ${JSON.stringify(id)}, or does not remember it any more`);
  }

  /** Returns the payload of a job as a download, since it may be a web page that an untrusted client has published. */
  async #readPayload(context: GroupRequest): Promise<Response> {
    const { group } = context;
    const { id } = await this.#findJob(context);
    const payload = await this.#lists.get(`${group}/payload/${id}`, () => findGroups(context).payload(group, id));
    if (payload === undefined) throw new HttpError(404, `the bus has removed the event ${JSON.stringify(id)}`);
    return sizedResponse(payload, {
      headers: {
        ...PAYLOAD_SECURITY,
        "content-type": "application/octet-stream",
        "content-disposition": "attachment",
        "cache-control": "no-store",
      },
    });
  }

  /** Reads the body as text. That may take hours, in which the client may have lost the permission for the group. */
  async #readText({ request, group, accessNow }: GroupRequest): Promise<string> {
    const text = new TextDecoder().decode(await readBody(request, this.#limits));
    checkMayWork(await accessNow(), group);
    return text;
  }

  async #change(context: GroupRequest, action: typeof CHANGES[number]): Promise<Response> {
    const { request, group, access } = context;
    parametersOf(request, []);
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
    const groups = findGroups(context);
    if (!isAll && access?.mayDoEverything !== false) return json({ jobs: await groups[action](group, ids) });
    const named = new Set(ids);
    const jobs = await groups.jobs(group, isAll ? ["dead"] : JOB_STATES);
    // A client changes only the jobs that it can see.
    const seen = jobs.filter(({ id, topic }) => (isAll || named.has(id)) && (access?.mayRead(topic) ?? true));
    return json({ jobs: await groups[action](group, seen.map(({ id }) => id)) });
  }
}

async function changeGroup(context: GroupRequest, action: "pause" | "resume" | "delete"): Promise<Response> {
  parametersOf(context.request, []);
  await findGroups(context)[action](context.group);
  return new Response(null, { status: 204 });
}

function findGroups({ bus }: RequestContext): WorkGroups {
  if (bus.groups !== undefined) return bus.groups;
  throw new BusError(
    "unsupported",
    "the bus of this hub has no work groups; serve a directory, a database, or NATS with a stream",
  );
}

function json(value: unknown): Response {
  return uncached(`${formatPortableJson(value)}\n`, "application/json");
}
