/**
 * The operations of work groups: those with which a worker takes and answers jobs, and those of an operator.
 *
 * @module
 */
import { ACTION_FIELDS, OPTION_FIELDS } from "../../../core/work/fields.ts";
import { type LeaseAction, MAX_OUTPUT_LENGTH, MAX_RESULT_LENGTH } from "../../../core/work/job.ts";
import {
  type Attempt,
  checkGroupName,
  DEFAULT_JOB_HISTORY,
  GROUP_NAME,
  type GroupStatus,
  JOB_STATES,
  type JobDetails,
  type ListedJob,
  OPEN_JOB_STATES,
  type WorkerStatus,
} from "../../../core/work/work.ts";
import {
  BODY_ERRORS,
  BUS_ERRORS,
  describeWait,
  EVENT_FIELDS,
  EVENT_HEAD,
  EVENT_RESPONSE,
  FORMAT,
  PAYLOAD_ENCODING,
} from "./events.ts";
import { CONNECTION } from "./hub.ts";
import type { Body, Operation } from "./operation.ts";
import {
  BINARY_CONTENT,
  COUNT,
  createCheckedName,
  createEnumParameter,
  createIntegerParameter,
  createList,
  createParsedParameter,
  defineModel,
  describe,
  describeOptional,
  type Fields,
  SEARCH,
  TIME,
  TIME_PARAMETER,
  WORD,
} from "./schemas.ts";
import * as v from "./valibot.ts";

/** Maximum number of jobs that one request names. It takes 10 ms to read so many lines. */
export const MAX_IDS = 100_000;

const ORDER = describe(
  createEnumParameter(["none", "topic", "id"]),
  "`topic` runs the jobs of a topic in order, one at a time. `id` does so for all that share the id of `type:id`.",
);

/** A work group in a response. */
export const GROUP = defineModel(
  "Group",
  "A work group.",
  {
    name: describe(v.string(), "Its name.", "resize"),
    filters: describe(createList(v.string()), "The events that it handles.", ["image.>"]),
    unserved: describeOptional(
      createList(v.string()),
      "The filters that none of its workers covers, if it has workers.",
    ),
    order: ORDER,
    paused: describe(v.boolean(), "Whether an operator has paused it."),
    workers: describe(COUNT, "Number of its workers."),
    jobs: describe(v.object(v.entriesFromList(OPEN_JOB_STATES, COUNT)), "Number of jobs in each state."),
    overdue: describeOptional(COUNT, "Number of its delayed and recurring events that are due, but not yet published."),
    done: describe(COUNT, "Number of jobs that workers have acknowledged."),
    expired: describe(COUNT, "Number of jobs whose events have expired while they waited."),
    discarded: describeOptional(COUNT, "Number of cancelled and expired jobs that no operator has retried or dropped."),
    oldest: describeOptional(TIME, "Time of the oldest event that is waiting, running or retrying."),
    rate: describeOptional(
      v.nullable(v.object({ jobs: COUNT, periodMs: v.number() })),
      "At most `jobs` attempts begin within `periodMs` milliseconds.",
    ),
    limit: describeOptional(v.nullable(COUNT), "Maximum number of jobs that run at once."),
    limitPerId: describeOptional(v.nullable(COUNT), "Maximum number of jobs of one id that run at once."),
    coalesce: describeOptional(v.boolean(), "Whether the newest waiting job of a topic replaces the earlier ones."),
    announce: describeOptional(v.boolean(), "Whether the end of each job is an event."),
    history: describeOptional(COUNT, "Number of done jobs, and of cancelled ones, that it remembers."),
  } satisfies Fields<GroupStatus>,
);

/** A job in a list. */
export const JOB = defineModel(
  "Job",
  "The state of an event in a work group.",
  {
    ...EVENT_HEAD,
    state: describe(v.picklist(JOB_STATES), "A `dead` job waits for an operator."),
    failures: describe(COUNT, "Number of attempts that have failed."),
    priority: describeOptional(v.pipe(v.number(), v.integer()), "Its priority, unless that is 0."),
    cancelling: describeOptional(v.boolean(), "Whether it is being cancelled, and waits for its worker to stop it."),
    worker: describeOptional(v.string(), "Name of the worker that runs it, or holds it for a batch."),
    since: describeOptional(TIME, "Since when it has been running, dead, done, cancelled or expired."),
    due: describeOptional(TIME, "When the next attempt may begin."),
    reason: describeOptional(v.string(), "Why the last attempt has failed, or why a running one is being stopped."),
    replacement: describeOptional(v.string(), "Id of the job that runs in its place, in a group that coalesces."),
    preview: describeOptional(v.string(), "In a list with `search`: a part of the payload, if that is text."),
  } satisfies Fields<ListedJob>,
);

const ATTEMPT = defineModel(
  "Attempt",
  "One attempt of a job.",
  {
    number: describe(COUNT, "Its number, from 1. Released attempts count, too."),
    worker: describe(v.string(), "Name of its worker."),
    started: describe(TIME, "When it began."),
    ended: describeOptional(TIME, "When it ended."),
    status: describe(v.picklist(["running", "done", "failed", "released", "cancelled"]), "Its result."),
    reason: describeOptional(v.string(), "Why it has failed or was released.", "exit status 1"),
    output: describe(v.string(), `The last ${MAX_OUTPUT_LENGTH} characters that its worker has logged.`),
    skipped: describe(COUNT, "Number of characters that the worker has logged before these."),
  } satisfies Fields<Attempt>,
);

/** A job that a client has looked up. */
export const JOB_DETAILS = defineModel(
  "JobDetails",
  "A job with its history.",
  {
    ...JOB.entries,
    headers: EVENT_FIELDS.headers,
    result: describeOptional(v.unknown(), "The JSON value with which its worker has acknowledged it."),
    attempts: describe(createList(ATTEMPT), "Its last 25 attempts, the oldest first. NATS keeps none."),
  } satisfies Fields<JobDetails>,
);

/** The response to a change of jobs. */
export const CHANGED_JOBS = defineModel("ChangedJobs", "The result of a change.", {
  jobs: describe(COUNT, "Number of jobs that have changed."),
});

const LEASE_TOKEN = describe(v.string(), "The token of a lease, which `POST /work/{group}` returns.");
const ATTEMPT_NUMBER = describe(COUNT, "The number of this attempt, from 1.");
const WHOLE_NUMBER = createIntegerParameter("a whole number from 0", 0);
const LEASE_TIME = createParsedParameter(ACTION_FIELDS.leaseMs[1]);

/** The common part of the operations of one group. */
const GROUP_OPERATION = {
  path: "/work/:group",
  tag: "groups",
  params: v.object({
    group: describe(v.pipe(createCheckedName(checkGroupName), v.regex(GROUP_NAME)), "The name of the group.", "resize"),
  }),
  query: v.strictObject({}),
  errors: BUS_ERRORS,
} satisfies Partial<Operation>;

/** Describes the query parameter for an option of a worker. */
function describeWorkOption<Name extends keyof typeof OPTION_FIELDS>(name: Name, text: string, ...examples: string[]) {
  return describeOptional(createParsedParameter(OPTION_FIELDS[name][1]), text, ...examples);
}

const TAKE_QUERY = v.strictObject({
  filter: describeOptional(
    createList(WORD),
    "The events of the worker. A new filter widens the group. By default, all events of the group.",
    ["image.>"],
  ),
  from: describeOptional(
    v.pipe(TIME_PARAMETER, createParsedParameter(OPTION_FIELDS.from[1])),
    "Where a new group begins: `start`, `now`, or a time. By default `start`, if the bus keeps events.",
    "start",
    "2026-12-01T08:00Z",
  ),
  retries: describeOptional(WHOLE_NUMBER, "Number of attempts after the first, until the job is dead. By default 5."),
  backoff: describeWorkOption(
    "backoffMs",
    "The first and the longest duration between attempts. It doubles with each failure, and jitter takes off up " +
      "to half. By default `1s..5m`.",
    "1s..5m",
  ),
  order: v.optional(ORDER),
  worker: describeWorkOption("worker", "The worker's name, for the operator."),
  grace: describeWorkOption(
    "graceMs",
    "A duration in which no worker gets the job, after its lease has expired or the client's token was revoked.",
    "1m",
  ),
  sync: describeWorkOption("sync", "With `no`, an answer does not wait for the disk.", "yes"),
  proxy: describeWorkOption(
    "proxy",
    "`yes` if the worker only passes jobs on, so that its death does not count as a failure.",
    "no",
  ),
  rate: describeWorkOption("rate", "Maximum attempts in a duration, or `none`.", "10/s", "5/30s"),
  // On the other routes, `limit` is a number of results.
  "group-limit": describeWorkOption("limit", "Maximum jobs that all workers run at once, or `none`.", "4"),
  "limit-per-id": describeWorkOption("limitPerId", "Maximum jobs of one id that run at once, or `none`.", "3"),
  coalesce: describeWorkOption(
    "coalesce",
    "With `yes`, the newest waiting job of a topic replaces the earlier ones.",
    "no",
  ),
  announce: describeWorkOption(
    "announce",
    "With `yes`, the end of each job is an event of `ollie.job.GROUP.STATE`.",
    "no",
  ),
  history: describeOptional(WHOLE_NUMBER, `Number of finished jobs to remember. At first ${DEFAULT_JOB_HISTORY}.`),
  wait: describeWait("How long to wait for a job, in seconds."),
  lease: v.optional(describe(LEASE_TIME, "The duration for which the client has the job, at most `24h`."), "60s"),
  format: describeOptional(
    createEnumParameter([...FORMAT.options, "json"]),
    "`json` and `ndjson` return a line of JSON, and `cloudevents` a CloudEvent. `Accept` can select the last two.",
  ),
  payload: PAYLOAD_ENCODING,
});

const LEASED_JOB = defineModel("LeasedJob", "A job that the client must answer.", {
  ...EVENT_FIELDS,
  attempt: ATTEMPT_NUMBER,
  job: LEASE_TOKEN,
});

const NO_JOB = { description: "No job has come in time." };

/** `POST /work/GROUP`. */
export const TAKE_JOB = {
  ...GROUP_OPERATION,
  operationId: "takeJob",
  method: "POST",
  tag: "workers",
  summary: "Wait for a job, and lease it",
  description: "Creates the group if it is missing. If the client has not answered when the lease ends, the attempt " +
    "has failed. The bus stores the lease, so it outlives a restart, and each hub of the bus accepts its token.\n\n" +
    "`order`, `rate`, `group-limit`, `limit-per-id`, `coalesce`, `announce` and `history` change the whole group, " +
    "and stay until a worker changes them again.",
  query: TAKE_QUERY,
  responses: {
    200: {
      description: "The job: its payload with headers, a CloudEvent with headers, or one line that has everything.",
      headers: {
        ...EVENT_RESPONSE.headers,
        "Ollie-Job": LEASE_TOKEN,
        "Ollie-Attempt": ATTEMPT_NUMBER,
        "Ollie-Topic": EVENT_HEAD.topic,
      },
      content: {
        ...EVENT_RESPONSE.content,
        "application/x-ndjson": createList(LEASED_JOB),
      },
    },
    204: NO_JOB,
  },
  plain: {
    query: v.strictObject({
      ...TAKE_QUERY.entries,
      // Required, since most generated clients do not send a default.
      format: describe(v.pipe(v.picklist(["json"]), v.metadata({ default: "json" })), "Returns the job as JSON."),
    }),
    responses: { 200: { description: "The job.", content: { "application/json": LEASED_JOB } }, 204: NO_JOB },
  },
} satisfies Operation;

/** The parameters of all actions on a leased job. Each action takes some of them. */
const ACTION_QUERY = v.strictObject({
  delay: describeOptional(
    createParsedParameter(ACTION_FIELDS.delayMs[1]),
    "The duration until the next attempt.",
    "10s",
  ),
  lease: describeOptional(
    LEASE_TIME,
    "The new duration of the lease, at most `24h`. By default, the same again.",
    "10m",
  ),
  skipped: describeOptional(WHOLE_NUMBER, "Number of characters that the worker has left out before this output."),
});

type ActionQuery = v.GenericSchema<unknown, v.InferOutput<typeof ACTION_QUERY>> & { readonly entries: v.ObjectEntries };

function defineJobAction(
  action: LeaseAction["type"],
  operationId: string,
  summary: string,
  query: ActionQuery,
  body?: Body,
) {
  return {
    action,
    operationId,
    method: "POST",
    path: `/work/:group/:job/${action}`,
    tag: "workers",
    summary,
    params: v.object({ ...GROUP_OPERATION.params.entries, job: LEASE_TOKEN }),
    query,
    body,
    responses: { 204: { description: "The group has recorded it." } },
    errors: {
      ...BUS_ERRORS,
      ...BODY_ERRORS,
      404: "The lease has ended: the job has been answered, or its time was up.",
      410: "From `extend` and `log`: an operator has cancelled or restarted the job. Stop it, and then release it.",
    },
  } as const;
}

const NO_QUERY = GROUP_OPERATION.query;
const DELAY_QUERY = v.pick(ACTION_QUERY, ["delay"]);
const REASON = { description: "The reason as text, for the operator.", content: BINARY_CONTENT };
const OUTPUT = { description: "The output to add, as text.", content: BINARY_CONTENT };
const RESULT = {
  description: `The result for the job's record: JSON, or other text, of at most ${MAX_RESULT_LENGTH} characters.`,
  content: BINARY_CONTENT,
};
const ACKNOWLEDGE = defineJobAction("done", "acknowledgeJob", "Acknowledge a job", NO_QUERY, RESULT);

/** `POST /work/GROUP/JOB/ACTION`. */
export const JOB_ACTIONS = [
  ACKNOWLEDGE,
  defineJobAction("retry", "retryJob", "Report a failed attempt", DELAY_QUERY, REASON),
  defineJobAction("fail", "failJob", "Report that no attempt can succeed: the job is dead", NO_QUERY, REASON),
  defineJobAction("release", "releaseJob", "Give a job back without counting the attempt", DELAY_QUERY, REASON),
  defineJobAction("extend", "extendLease", "Start the lease of a job again", v.pick(ACTION_QUERY, ["lease"])),
  defineJobAction("log", "logJobOutput", "Add to the output of the attempt", v.pick(ACTION_QUERY, ["skipped"]), OUTPUT),
];

/** `DELETE /work/GROUP/JOB`. */
export const DELETE_JOB = {
  ...ACKNOWLEDGE,
  operationId: "deleteJob",
  method: "DELETE",
  path: "/work/:group/:job",
  description: "The same as `POST /work/{group}/{job}/done` without a result.",
  body: undefined,
  errors: { ...ACKNOWLEDGE.errors, 405: "The token is the name of another path, such as `pause`." },
} as const;

/** `GET /work`. */
export const LIST_GROUPS = {
  operationId: "listGroups",
  method: "GET",
  path: "/work",
  tag: "groups",
  summary: "List the work groups",
  query: NO_QUERY,
  responses: {
    200: { description: "The groups that the client may work in.", content: { "application/json": createList(GROUP) } },
  },
  errors: BUS_ERRORS,
} satisfies Operation;

/** `GET /work/GROUP`. */
export const LIST_JOBS = {
  ...GROUP_OPERATION,
  operationId: "listJobs",
  method: "GET",
  summary: "List the jobs of a group",
  query: v.strictObject({
    state: describeOptional(
      createList(createEnumParameter(JOB_STATES)),
      "By default, all but `done`, `cancelled` and `expired`.",
    ),
    filter: describeOptional(createList(WORD), "Filters, one of which the topic of each job matches.", ["image.>"]),
    limit: describeOptional(createIntegerParameter("a number of jobs, at least 1", 1), "Maximum number of jobs.", 100),
    order: v.optional(describe(createEnumParameter(["oldest", "newest"]), "The event that comes first."), "oldest"),
    search: describeOptional(
      SEARCH,
      "Words that a job has in its id, topic, payload, `reason` or attempts, in any case. Adds `preview`, even if it is empty.",
    ),
  }),
  responses: {
    200: {
      description: "The jobs whose events the client may read.",
      content: { "application/json": createList(JOB) },
    },
  },
} satisfies Operation;

/** A worker in a list. */
export const WORKER = defineModel(
  "Worker",
  "A worker that is connected, or the holder of one lease.",
  {
    name: describe(v.string(), "Its name, which other workers may have, too."),
    filters: describeOptional(createList(v.string()), "Its filters, unless it takes all jobs of the group."),
    address: CONNECTION.entries.address,
    since: describe(TIME, "When it joined the group, or took its lease."),
    running: describe(COUNT, "Number of jobs that it has."),
    jobs: describe(createList(JOB), "Those of its jobs whose events the client may read."),
    lease: describeOptional(
      v.object({ renewed: TIME, expires: TIME }),
      "When it last took or extended its lease, and when that expires.",
    ),
  } satisfies Fields<WorkerStatus>,
);

/** `GET /work/GROUP/workers`. */
export const LIST_WORKERS = {
  ...GROUP_OPERATION,
  operationId: "listWorkers",
  method: "GET",
  path: "/work/:group/workers",
  summary: "List the workers of a group, also the idle ones",
  responses: {
    200: {
      description: "The workers, in the order in which they joined.",
      content: { "application/json": createList(WORKER) },
    },
  },
} satisfies Operation;

/** `GET /work/GROUP/job`. */
export const GET_JOB = {
  ...GROUP_OPERATION,
  operationId: "getJob",
  method: "GET",
  path: "/work/:group/job",
  summary: "Look a job up",
  query: v.strictObject({ id: EVENT_HEAD.id }),
  responses: { 200: { description: "The job with its attempts.", content: { "application/json": JOB_DETAILS } } },
  errors: { ...BUS_ERRORS, 404: "The group has no such job, or it or its event has been removed." },
} satisfies Operation;

/** `GET /work/GROUP/payload`. */
export const GET_JOB_PAYLOAD = {
  ...GET_JOB,
  operationId: "getJobPayload",
  path: "/work/:group/payload",
  summary: "Download the payload of a job",
  responses: { 200: { description: "The payload.", content: BINARY_CONTENT } },
} satisfies Operation;

const DROP_QUERY = v.strictObject({
  state: describeOptional(createEnumParameter(["dead"]), "With `dead`, a job in another state is skipped."),
});

const RETRY_QUERY = v.strictObject({
  ...DROP_QUERY.entries,
  restart: describeOptional(v.picklist(["true", "false"]), "With `false`, a running job is skipped, not restarted."),
});

/** `POST /work/GROUP/retry`, `drop` and `cancel`. */
export const JOB_CHANGES = ([
  ["retry", "Try dead, cancelled or retrying jobs again at once, or restart running ones"],
  ["drop", "Forget jobs that no worker has"],
  ["cancel", "Cancel waiting, running or retrying jobs"],
] as const).map(([action, summary]) => ({
  ...GROUP_OPERATION,
  action,
  operationId: `${action}Jobs`,
  method: "POST",
  path: `/work/:group/${action}`,
  summary,
  query: { retry: RETRY_QUERY, drop: DROP_QUERY, cancel: NO_QUERY }[action],
  body: {
    description: `Up to ${MAX_IDS} ids of events, one a line` +
      (action === "cancel" ? "." : "; or `*` for all dead jobs."),
    content: BINARY_CONTENT,
  },
  responses: { 200: { description: "The jobs have changed.", content: { "application/json": CHANGED_JOBS } } },
  errors: { ...BUS_ERRORS, ...BODY_ERRORS },
} as const));

/** `POST /work/GROUP/remove-filter`. */
export const REMOVE_FILTER = {
  ...GROUP_OPERATION,
  operationId: "removeGroupFilter",
  method: "POST",
  path: "/work/:group/remove-filter",
  summary: "Remove a filter that no worker has from a group, with its unfinished jobs",
  query: v.strictObject({ filter: describe(WORD, "One of the filters of the group.", "image.>") }),
  responses: { 204: { description: "The group has changed." } },
} satisfies Operation;

/** `POST /work/GROUP/pause` and `resume`, and `DELETE /work/GROUP`. */
export const GROUP_CHANGES = ([
  ["pause", "POST", "/work/:group/pause", "Let no attempt begin until the group resumes"],
  ["resume", "POST", "/work/:group/resume", "End a pause"],
  ["delete", "DELETE", "/work/:group", "Delete a group that has no workers, with its jobs"],
] as const).map(([action, method, path, summary]) => ({
  ...GROUP_OPERATION,
  action,
  operationId: `${action}Group`,
  method,
  path,
  summary,
  responses: { 204: { description: "The group has changed." } },
}));
