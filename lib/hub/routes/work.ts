/**
 * The HTTP paths of work groups.
 *
 * | request | what it does |
 * | --- | --- |
 * | `GET /work` | lists the groups |
 * | `GET /work/GROUP` | lists the jobs of a group |
 * | `POST /work/GROUP` | waits for a job |
 * | `DELETE /work/GROUP/JOB` | acknowledges it |
 * | `POST /work/GROUP/JOB/retry`, `fail`, `release` or `extend` | gives another answer |
 * | `POST /work/GROUP/retry` or `drop` | changes jobs that no worker has |
 * | `DELETE /work/GROUP` | deletes the group |
 *
 * @module
 */
import { checkMayWork } from "../../auth/client_access.ts";
import { BusError } from "../../bus/errors.ts";
import { checkGroupName, JOB_STATES, type WorkGroups } from "../../bus/work.ts";
import { HttpError } from "../../internal/network/http_error.ts";
import { type App, type AppContext, route, sizedResponse } from "../../serving/http_app.ts";
import { isTurnOver, yieldToEventLoop } from "../../internal/async/event_loop.ts";
import { SingleFlight } from "../../internal/async/single_flight.ts";
import { type BodyLimits, readBody } from "../../serving/http_event.ts";
import { HttpJobs } from "./jobs.ts";
import { parametersOf, parseLimit, readParameter, type RequestContext } from "./stream.ts";

/** Answers to a job that have a path of their own. */
const ANSWERS = ["retry", "fail", "release", "extend"] as const;

/** Maximum number of jobs that one request names. It takes 10 ms to read so many lines. */
const MAX_IDS = 100_000;

/** Responds to a client that may work in a group. `job` is the name in the path, if it has one. */
type GroupResponder = (request: Request, group: string, context: RequestContext, job: string) => Promise<Response>;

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
    const inGroup = (respond: GroupResponder) => async (routed: AppContext<Socket>) => {
      const { group, job } = routed.req.param();
      const context = await contextOf(routed);
      try {
        checkGroupName(group);
      } catch (error) {
        throw error instanceof BusError ? new HttpError(400, error.message) : error;
      }
      checkMayWork(context.access, group);
      try {
        return await respond(routed.req.raw, group, context, job);
      } catch (error) {
        // The group does not exist, has another filter, or the like. An error of the system has a cause.
        throw error instanceof BusError && error.cause === undefined ? new HttpError(409, error.message) : error;
      }
    };
    route(app, "/work", { GET: async (routed) => this.#listGroups(routed.req.raw, await contextOf(routed)) });
    route(app, "/work/:group", {
      GET: inGroup((request, group, context) => this.#listJobs(request, group, context)),
      POST: inGroup((request, group, context) => this.#jobs.next(request, group, context)),
      DELETE: inGroup(async (_request, group, { hub }) => {
        await hub.deleteGroup(group);
        return new Response(null, { status: 204 });
      }),
    });
    for (const action of ["retry", "drop"] as const) {
      route(app, `/work/:group/${action}`, {
        POST: inGroup((request, group, context) => this.#change(request, group, action, context)),
      });
    }
    route(app, "/work/:group/:job", {
      DELETE: inGroup((request, group, _context, job) => this.#jobs.answer(request, group, job, "done")),
    });
    for (const answer of ANSWERS) {
      route(app, `/work/:group/:job/${answer}`, {
        POST: inGroup(async (request, group, context, job) => {
          const reason = await this.#readText(request, group, context);
          return await this.#jobs.answer(request, group, job, answer, reason.trimEnd() || undefined);
        }),
      });
    }
    app.all("/work/*", ({ req }) => {
      throw new HttpError(
        404,
        `there is no ${req.path} here: a job is /work/GROUP/JOB, and its answers are ${ANSWERS.join(", ")}`,
      );
    });
  }

  /** Gives back the jobs of all clients. */
  close(): Promise<void> {
    return this.#jobs.close();
  }

  /** Lists the groups that the client may work in. */
  async #listGroups(request: Request, { bus, access }: RequestContext): Promise<Response> {
    parametersOf(request, []);
    const groups = await this.#lists.get("", async () => await bus.groups?.list() ?? []);
    return json(groups.filter(({ name }) => access?.mayWork(name) ?? true));
  }

  /** Lists the jobs of a group whose events the client may read. */
  async #listJobs(request: Request, group: string, context: RequestContext): Promise<Response> {
    const parameters = parametersOf(request, ["state", "limit"], "state");
    const limit = readParameter(parameters, "limit", parseLimit, "a number of jobs, at least 1") ?? Infinity;
    const named = parameters.getAll("state");
    const states = JOB_STATES.filter((state) => named.includes(state));
    if (states.length < new Set(named).size) throw new HttpError(400, `state= takes ${JOB_STATES.join(", ")}`);
    const jobs = await this.#lists.get(
      [group, ...states].join(" "),
      () => groupsOf(context).jobs(group, named.length === 0 ? undefined : states),
    );
    return await this.#lists.inTurn(async () => {
      const listed: string[] = [];
      for (const job of jobs) {
        if (listed.length >= limit) break;
        if (isTurnOver()) await yieldToEventLoop();
        if (context.access?.mayRead(job.topic) ?? true) listed.push(JSON.stringify(job));
      }
      return jsonText(`[${listed.join()}]`);
    });
  }

  /** Reads the body as text. That may take hours, in which the client may have lost the permission for the group. */
  async #readText(request: Request, group: string, { accessNow }: RequestContext): Promise<string> {
    const text = new TextDecoder().decode(await readBody(request, this.#limits));
    checkMayWork(await accessNow(), group);
    return text;
  }

  async #change(request: Request, group: string, action: "retry" | "drop", context: RequestContext): Promise<Response> {
    parametersOf(request, []);
    const text = await this.#readText(request, group, context);
    const lines = text.trim().split("\n", MAX_IDS + 1);
    if (lines.length > MAX_IDS) {
      throw new HttpError(
        413,
        `too many jobs to ${action}: a request names ${MAX_IDS}; send the others in another one`,
      );
    }
    const ids = lines.map((line) => line.trim()).filter((line) => line !== "");
    if (ids.length === 0) {
      // An empty list, such as that of a search without a result, must not stand for all jobs.
      throw new HttpError(400, `no job to ${action}: send the ids of jobs, one a line, or * for all dead jobs`);
    }
    return json({ jobs: await groupsOf(context)[action](group, ids.includes("*") ? undefined : ids) });
  }
}

function groupsOf({ bus }: RequestContext): WorkGroups {
  if (bus.groups !== undefined) return bus.groups;
  throw new HttpError(404, "the bus of this hub has no work groups");
}

function json(value: unknown): Response {
  return jsonText(JSON.stringify(value));
}

function jsonText(text: string): Response {
  return sizedResponse(`${text}\n`, {
    headers: { "content-type": "application/json", "cache-control": "no-store" },
  });
}
