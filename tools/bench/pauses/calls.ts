/** The calls with which the benchmark tries each HTTP operation and each control message of a hub. */
import type { ClientMessageType, HubMessageType } from "../../../lib/protocols/hub/message.ts";

/** One way to call an HTTP operation. */
export interface HttpCall {
  /** `{lease}`, `{dead}`, `{waiting}` and `{reminder}` stand for a new lease, and for the id of such a job or event. */
  readonly path: string;
  /** It may have the same placeholders. */
  readonly body?: string;
  readonly type?: string;
  /** Names the call in the report, if its path and body are too long for that. */
  readonly label?: string;
  /** Whether the hub refuses a restricted token. */
  readonly needsFullToken?: true;
  /** Whether later calls need a new copy of the bus. */
  readonly isDestructive?: true;
}

/** One way to send a control message. */
export interface ControlCall {
  readonly payload?: Readonly<Record<string, unknown>>;
  /** The message after which the hub has finished. */
  readonly answer?: HubMessageType;
  readonly label?: string;
  /** Whether the client first takes a job, which the payload then names. */
  readonly needsJob?: true;
}

/** Filters that match no topic, but that no index can rule out. */
const FILTER_LISTS = [1, 20, 100].map((length) => ({
  name: length === 1 ? "1 filter" : `${length} filters`,
  filters: Array.from({ length }, (_, i) => `*.*.state${i}`),
}));

const STARTS = [["replay", 10], ["replay", "latest"], ["replay", "retained"], ["since", "300d"]] as const;

const BATCH = Array.from({ length: 1000 }, (_, i) => `{"topic":"mail:new${i}","payload":1}\n`).join("");

function toCalls(...paths: readonly string[]): HttpCall[] {
  return paths.map((path) => ({ path }));
}

/** Returns a call for each list of filters, which it adds to the query of a path. */
function withFilters(path: string, parameter: string): HttpCall[] {
  return FILTER_LISTS.map(({ name, filters }) => ({
    path: path.replace("{count}", `${filters.length}`) + filters.map((filter) => `&${parameter}=${filter}`).join(""),
    label: `${path.replace("{count}", "")}, ${name}`,
  }));
}

/** The calls of each operation, by its id in `/openapi.json`. They run in this order. */
export const HTTP_CALLS: Readonly<Record<string, readonly HttpCall[]>> = {
  checkHealth: toCalls("/healthz"),
  checkReadiness: toCalls("/readyz"),
  getMetrics: [{ path: "/metrics", needsFullToken: true }],
  listConnections: [{ path: "/connections", needsFullToken: true }],
  getAccess: toCalls("/access", "/access?include=topics"),
  logIn: toCalls("/login"),
  logOut: toCalls("/login"),
  getOpenApiDocument: toCalls("/openapi.json"),
  getDashboard: toCalls("/"),
  getDashboardIcon: toCalls("/page/icon.svg"),
  getDashboardStyle: toCalls("/page/page.css"),
  getDashboardScript: toCalls("/page/page.js"),
  getSpoke: toCalls("/spoke.js"),

  publish: toCalls("/pub/mail:new", "/pub/remind:new?due=1d"),
  publishEvents: [{ path: "/pub", body: BATCH, type: "application/x-ndjson", label: "/pub, 1,000 events" }],
  request: toCalls("/request/mail:new?timeout=1"),
  checkWebhook: toCalls("/pub/mail:new?token=any"),
  subscribe: toCalls("/sub/order.>?replay=latest&until=now", "/sub/mail:*?replay=all&until=now"),
  subscribeMany: STARTS.flatMap((start) => withFilters(`/sub?${start.join("=")}&until=now`, "topic")),
  getHistory: toCalls("/history/order.>", "/history/*.*.state0"),
  getLastEvent: toCalls("/last/mail:1"),

  listDelayedEvents: toCalls("/later"),
  getDelayedPage: toCalls(
    "/later/page",
    "/later/page?kind=delayed",
    "/later/page?kind=recurring",
    "/later/page?topic=1234",
    "/later/page?offset=90000",
  ),
  getDelayedEvent: toCalls("/later/event?id={reminder}"),
  cancelDelayedEvent: toCalls("/later?id={reminder}", "/later?topic=remind:key&key=key"),

  listGroups: toCalls("/work"),
  listJobs: toCalls(
    "/work/mail?state=dead",
    "/work/mail?state=dead&order=newest&limit=25",
    "/work/mail?search=absent",
    "/work/orders?limit=25",
  ),
  listWorkers: toCalls("/work/mail/workers"),
  getJob: toCalls("/work/mail/job?id={dead}"),
  getJobPayload: toCalls("/work/mail/payload?id={dead}"),
  takeJob: [...toCalls("/work/orders?filter=order.>"), ...withFilters("/work/new{count}?wait=1", "filter")],
  acknowledgeJob: toCalls("/work/orders/{lease}/done"),
  deleteJob: toCalls("/work/orders/{lease}"),
  retryJob: toCalls("/work/orders/{lease}/retry"),
  failJob: toCalls("/work/orders/{lease}/fail"),
  releaseJob: toCalls("/work/orders/{lease}/release"),
  extendLease: toCalls("/work/orders/{lease}/extend"),
  logJobOutput: toCalls("/work/orders/{lease}/log"),
  pauseGroup: toCalls("/work/mail/pause"),
  resumeGroup: toCalls("/work/mail/resume"),
  cancelJobs: [{ path: "/work/orders/cancel", body: "{waiting}" }],
  retryJobs: [{ path: "/work/mail/retry", body: "{dead}" }, {
    path: "/work/mail/retry",
    body: "*",
    isDestructive: true,
  }],
  dropJobs: [{ path: "/work/mail/drop", body: "{dead}" }, { path: "/work/mail/drop", body: "*", isDestructive: true }],
  removeGroupFilter: [{ path: "/work/mail/remove-filter?filter=mail:*", isDestructive: true }],
  deleteGroup: [{ path: "/work/mail", isDestructive: true }],
};

const JOB_ACTION = { needsJob: true, answer: "__answered" } as const;

/** The calls of each control message. */
export const CONTROL_CALLS: Readonly<Record<ClientMessageType, readonly ControlCall[]>> = {
  __authenticate: [{ answer: "__authenticated" }],
  __identify: [{ answer: "__identity" }],
  __inbox: [{ answer: "__inbox" }],
  __ping: [{ answer: "__pong" }],
  __subscribe: [
    ...FILTER_LISTS.flatMap(({ name, filters }): ControlCall[] => [
      { payload: { topic: filters }, label: `live, ${name}` },
      ...STARTS.map(([field, value]): ControlCall => ({
        payload: { topic: filters, [field]: value, until: "now" },
        answer: "__ended",
        label: `${field}=${value}, ${name}`,
      })),
    ]),
    { payload: { topic: "order.>", replay: "all", until: "now", text: ["absent"] }, answer: "__ended", label: "text" },
  ],
  __unsubscribe: FILTER_LISTS.map(({ name, filters }) => ({ payload: { topic: filters }, label: name })),
  __unread: [{ payload: {} }],
  __history: ["order.>", "*.*.state0"].map((topic) => ({ payload: { topic }, answer: "__page", label: topic })),
  __enter: [{ payload: { topic: "mail:1" }, answer: "__presence" }],
  __exit: [{ payload: { topic: "mail:1" } }],
  __work: FILTER_LISTS.map(({ name, filters }) => ({
    payload: { group: `socket${filters.length}`, topic: filters },
    answer: "__working",
    label: name,
  })),
  __leave: [{ payload: { group: "orders" }, needsJob: true, answer: "__left" }],
  __done: [JOB_ACTION],
  __retry: [JOB_ACTION],
  __fail: [JOB_ACTION],
  __release: [JOB_ACTION],
  __abandon: [JOB_ACTION],
  __lease: [{ ...JOB_ACTION, payload: { lease: "1m", secret: "secret" } }],
  __extend: [JOB_ACTION],
  __log: [{ ...JOB_ACTION, payload: { text: "output" } }],
};
