/** The table of NATS settings finds each setting in a configuration, and refuses only the uses that it prevents. */
import assert from "node:assert/strict";
import {
  type ConsumerConfig,
  errors,
  JetStreamApiError,
  type StreamConfig,
} from "../../../../lib/backends/nats/library.ts";
import {
  explainLimit,
  explainRefusal,
  explainRequestError,
  findAccountLimits,
  findGroupSettings,
  findStreamSettings,
  type Setting,
  type Use,
  USES,
} from "../../../../lib/backends/nats/stream/settings.ts";

/** The differences from a configuration that Ollie has created. */
type Change = { readonly [Name in keyof (StreamConfig & ConsumerConfig)]?: unknown };

/** A setting, the use that it prevents, some words of its remedy, and the changes that have only this setting. */
type Row = readonly [name: string, refuses: Use | "nothing", remedy: string, ...changes: Change[]];

/** One second, in nanoseconds. */
const SECOND = 1e9;
const ALL_USES = Object.keys(USES) as Use[];
const [EDIT, REPLACE, DELETE] = ["nats stream edit", "a new stream", "delete this stream"];

const STREAM = {
  retention: "limits",
  discard: "old",
  duplicate_window: 120 * SECOND,
  max_age: 0,
  max_bytes: -1,
  max_msgs: -1,
  max_msgs_per_subject: -1,
  max_msg_size: -1,
  consumer_limits: {},
};

const ofStream = (prefix: string, own?: Change) => (change: Change) =>
  findStreamSettings({ ...STREAM, ...own, ...change } as StreamConfig, prefix);
const ofBus = ofStream("ollie");
const ofRecords = ofStream("_ollie.retained.BUS", { max_msgs_per_subject: 1 });
const ofSchedules = ofStream("_ollie.later.BUS", { retention: "workqueue", allow_msg_schedules: true });
const ofGroup = (change: Change) => findGroupSettings({ ack_policy: "explicit", ...change } as ConsumerConfig);

const listNames = (settings: Setting[]) => settings.map(({ name }) => name);

function assertRows(find: (change: Change) => Setting[], rows: readonly Row[]): void {
  for (const [name, refuses, remedy, ...changes] of rows) {
    for (const change of changes) {
      const settings = find(change);
      const refused = ALL_USES.filter((use) => explainRefusal(settings, use) !== undefined);
      assert.deepEqual(
        { change, names: listNames(settings), refused },
        { change, names: [name], refused: ALL_USES.filter((use) => refuses === use || refuses === "open") },
      );
      for (const use of refused) assert.match(explainRefusal(settings, use)!, new RegExp(`; .*${remedy}`));
    }
  }
}

const EACH_STREAM: readonly Row[] = [
  ["the retention workqueue", "open", REPLACE, { retention: "workqueue" }],
  ["the retention interest", "open", "--retention limits", { retention: "interest" }],
  ["no_ack", "open", EDIT, { no_ack: true }],
  ["no duplicate_window", "open", "--dupe-window", { duplicate_window: 0 }, { duplicate_window: undefined }],
  ["allow_msg_counter", "open", REPLACE, { allow_msg_counter: true }],
];

const EACH_SIDE_STREAM: readonly Row[] = [
  ["a max_age", "open", EDIT, { max_age: 1 }],
  ["max_bytes or max_msgs with discard old", "open", "--discard new", { max_bytes: 1 }, { max_msgs: 1 }],
  ["deny_purge or deny_delete", "open", DELETE, { deny_purge: true }, { deny_delete: true }],
  ["consumer_limits with an inactive_threshold below one second", "open", EDIT, {
    consumer_limits: { inactive_threshold: SECOND - 1 },
  }],
];

Deno.test("the stream of a bus is refused only for the uses that its setting prevents", () => {
  const transforms = ["", "ollie.a.b", "*.a"].map((src) => ({ subject_transform: { src, dest: "other" } }));
  assertRows(ofBus, [
    ...EACH_STREAM,
    ["a subject_transform for the subjects of the bus", "open", EDIT, ...transforms],
    ["the setting sealed", "publish", REPLACE, { sealed: true }, { sealed: true, discard: "new" }],
    ["consumer_limits with an inactive_threshold", "work", EDIT, { consumer_limits: { inactive_threshold: SECOND } }],
    ["deny_delete", "prune", "own limits", { deny_delete: true }],
    ["deny_purge", "prune", "own limits", { deny_purge: true }],
    ["allow_msg_schedules", "schedule", REPLACE, { allow_msg_schedules: true }],
    ["consumer_limits with a max_ack_pending", "nothing", "", { consumer_limits: { max_ack_pending: 1 } }],
    ["subject_delete_marker_ttl", "nothing", "", { subject_delete_marker_ttl: SECOND }],
    ["max_msg_size", "nothing", "", { max_msg_size: 1 }],
    ["discard new", "nothing", "", { discard: "new" }],
    ["a placement", "nothing", "", { placement: { cluster: "east" } }, { placement: { tags: ["ssd"] } }],
  ]);
});

Deno.test("a side stream of records is refused when it would drop records or keep replaced ones", () => {
  const limits = [-1, 2].map((limit) => ({ max_msgs_per_subject: limit }));
  assertRows(ofRecords, [
    ...EACH_STREAM,
    ...EACH_SIDE_STREAM,
    ["a max_msgs_per_subject other than 1", "open", "--max-msgs-per-subject 1", ...limits],
  ]);
});

Deno.test("the side stream of schedules is refused when it would drop schedules or cannot run them", () => {
  const changes = [{ allow_msg_schedules: false }, { retention: "limits" }];
  assertRows(ofSchedules, [
    ...EACH_SIDE_STREAM,
    ["no allow_msg_schedules, or a retention other than workqueue", "open", DELETE, ...changes],
  ]);
});

Deno.test("a group is refused for workers when its consumer would lose, repeat or withhold jobs", () => {
  const [edit, replace] = ["nats consumer edit", "delete the group"];
  assertRows(ofGroup, [
    ["an inactive_threshold", "work", edit, { inactive_threshold: 1 }],
    ["a max_deliver", "work", "--retries", { max_deliver: 1 }],
    ["a backoff", "work", "--backoff", { backoff: [SECOND] }],
    ["a max_ack_pending", "work", "-1", { max_ack_pending: 1 }],
    ["headers_only", "work", edit, { headers_only: true }],
    ["a max_expires below one minute", "work", edit, { max_expires: 60 * SECOND - 1 }],
    ["priority_groups", "work", edit, { priority_groups: ["a"] }],
    ["an ack_policy other than explicit", "work", replace, { ack_policy: "none" }, { ack_policy: "all" }],
    ["mem_storage", "work", replace, { mem_storage: true }],
    ["a max_batch", "nothing", "", { max_batch: 1 }],
  ]);
});

Deno.test("the table finds no setting when a configuration is harmless", () => {
  for (
    const [find, change] of [
      [ofBus, { max_age: 1, max_bytes: 1, max_msgs: 1, max_msgs_per_subject: 2, placement: { tags: [] } }],
      [ofBus, { consumer_limits: { inactive_threshold: 0, max_ack_pending: -1 } }],
      [ofBus, { consumer_limits: undefined, subject_transform: { src: "ollie2.>", dest: "other.>" } }],
      [ofBus, { subject_transform: { src: "", dest: "" } }],
      [ofStream("_ollie2"), { max_age: 1 }],
      [ofRecords, { max_bytes: 1, max_msgs: 1, discard: "new", consumer_limits: { inactive_threshold: SECOND } }],
      [ofSchedules, {}],
      [ofGroup, { max_deliver: -1, max_ack_pending: -1, max_expires: 0, backoff: [], priority_groups: [] }],
      [ofGroup, { max_expires: 60 * SECOND }],
    ] as const
  ) assert.deepEqual(listNames(find(change)), [], JSON.stringify(change));
});

Deno.test("a refusal explains the first setting that prevents the use when a stream has several", () => {
  assert.equal(
    explainRefusal(ofBus({ sealed: true, deny_delete: true, deny_purge: true }), "prune"),
    "has deny_delete, so Ollie cannot remove single events, such as expired ones; " +
      "use the stream's own limits, such as max_age, or a new stream",
  );
});

Deno.test("an account reports a limit when it or one of its tiers cannot take another stream", () => {
  const usage = (streams: number, limits: object) => ({ streams, limits: { max_streams: -1, ...limits } });
  const [free, full] = [usage(3, { max_streams: 4 }), usage(4, { max_streams: 4 })];
  for (
    const [account, expected] of [
      [usage(9, {}), []],
      [free, []],
      [full, ["max_streams"]],
      [usage(0, { max_bytes_required: true }), ["max_bytes_required"]],
      [{ ...usage(7, { max_streams: 0 }), tiers: { R1: free, R3: undefined } }, []],
      [{ ...usage(7, { max_streams: 0 }), tiers: { R1: free, R3: full } }, ["max_streams"]],
    ] as const
  ) {
    const limits = findAccountLimits(account as Parameters<typeof findAccountLimits>[0]);
    assert.deepEqual(limits.map(({ reason }) => reason.split(" ").at(-1)), expected, JSON.stringify(account));
  }
});

const createApiError = (code: number) => new JetStreamApiError({ code: 400, err_code: code, description: "refused" });

Deno.test("the error of a request names the limit and its remedy when its code is that of a limit", () => {
  for (
    const [code, explanation] of [
      [10_026, /max_consumers; .*delete unused groups/],
      [10_027, /max_streams; raise that limit/],
      [10_113, /max_bytes_required; create the stream yourself/],
      [10_002, /max_file_store; .*remove events/],
      [10_047, /max_file_store; .*remove events/],
      [10_120, /replicas; give it the tier R1/],
      [10_107, /description; use wildcards/],
    ] as const
  ) assert.match(explainRequestError(createApiError(code)), explanation);
});

Deno.test("the error of a request keeps its own reason when it is not that of a limit", () => {
  assert.equal(explainLimit(createApiError(10_059)), undefined);
  assert.equal(explainRequestError(createApiError(10_059)), "refused");
  assert.match(explainRequestError(new errors.TimeoutError()), /^it does not answer; /);
});
