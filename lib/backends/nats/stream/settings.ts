/**
 * The settings of NATS that matter to a bus, as one table. Opening a stream, joining a group and `ollie doctor` read it.
 * A row with `refusal` names a setting that Ollie needs or cannot work with. Ollie adapts to the other rows.
 *
 * The settings without a row need no code: `compression`, `first_seq`, `republish`, `allow_direct`, `allow_msg_ttl`,
 * `allow_rollup_hdrs` and `allow_batched` of a stream, and `max_bytes`, `num_replicas` and `sample_freq` of a consumer.
 *
 * Four limits have no code of their own. error_reason.ts names `max_connections` and `max_subscriptions`, stream.ts
 * names `max_ha_assets`, and the publisher halves an atomic batch until the server takes it.
 *
 * @see `checkStreamCfg` in stream.go, and `setConsumerConfigDefaults` in consumer.go, of nats-server 2.15
 * @module
 */
import { describeJetStreamError } from "../error_reason.ts";
import {
  AckPolicy,
  type ConsumerConfig,
  JetStreamApiError,
  type JetStreamManager,
  RetentionPolicy,
  type StreamConfig,
} from "../library.ts";
import { subjectsOverlap } from "../subject.ts";
import { TOO_MANY_CONSUMERS } from "./consumer_slots.ts";

/** Time until the server ends a worker's request, in milliseconds. The worker then sends another one. */
export const PULL_EXPIRY_MS = 60_000;

/** The shortest `inactive_threshold` within which a reader reliably reaches its new consumer, in nanoseconds. */
const MIN_INACTIVE_NS = 1e9;

/** The uses that a setting can prevent, each as the verb of an error about a stream. `open` includes all others. */
export const USES = {
  open: "use",
  publish: "publish to",
  work: "run workers on",
  prune: "prune",
  schedule: "schedule events on",
} as const;

/** A use of a stream. */
export type Use = keyof typeof USES;

/** A setting of a stream or a consumer. */
export interface Setting {
  /** The setting in the words of NATS, to follow "it has". */
  readonly name: string;
  /** The consequence, to follow "so". */
  readonly effect: string;
  /** The use that Ollie refuses, and the advice for the operator. */
  readonly refusal?: { readonly use: Use; readonly remedy: string };
}

/** A setting, and how to find it in a configuration. `prefix` is that of the stream's subjects. */
interface Row<Config> extends Setting {
  readonly applies: (config: Config, prefix: string) => unknown;
}

/** A limit of a server or an account. A user may not be able to read it, and learns of it by an error code. */
interface LimitRow {
  readonly codes: readonly number[];
  readonly reason: string;
  readonly remedy: string;
  /** Whether an account cannot have another stream of Ollie because of this limit. */
  readonly applies?: (account: AccountUsage) => boolean;
}

/** The limits and the usage of an account, or of one of its tiers. */
type AccountUsage = Pick<AccountInfo, "limits" | "streams">;
type AccountInfo = Awaited<ReturnType<JetStreamManager["getAccountInfo"]>>;

interface SettingsTable {
  /** The stream of a bus, and its side streams. */
  readonly stream: readonly Row<StreamConfig>[];
  readonly busStream: readonly Row<StreamConfig>[];
  readonly sideStream: readonly Row<StreamConfig>[];
  /** The consumer of a work group. */
  readonly group: readonly Row<ConsumerConfig>[];
  readonly limits: readonly LimitRow[];
}

const EDIT_STREAM = "remove that setting with nats stream edit";
const REPLACE_STREAM = "NATS cannot change that, so use another prefix or a new stream";
const UNSET_FOR_GROUP = { use: "work", remedy: "remove that setting with nats consumer edit" } as const;
const REPLACE_GROUP = { use: "work", remedy: "NATS cannot change that, so delete the group" } as const;
const OWN_LIMITS = { use: "prune", remedy: "use the stream's own limits, such as max_age, or a new stream" } as const;

/** Whether a side stream has the schedules. The others keep the last message of each subject. */
const hasSchedules = (prefix: string) => prefix.startsWith("_ollie.later.");

const SETTINGS: SettingsTable = {
  stream: [
    {
      name: "the retention workqueue",
      applies: ({ retention }, prefix) => retention === RetentionPolicy.Workqueue && !hasSchedules(prefix),
      effect: "each event would have only one reader",
      refusal: { use: "open", remedy: REPLACE_STREAM },
    },
    {
      name: "the retention interest",
      applies: ({ retention }) => retention === RetentionPolicy.Interest,
      effect: "NATS would drop each event that no consumer waits for",
      refusal: { use: "open", remedy: "change it with nats stream edit --retention limits" },
    },
    {
      name: "no_ack",
      applies: ({ no_ack }) => no_ack,
      effect: "a publisher would not learn whether its event is stored",
      refusal: { use: "open", remedy: EDIT_STREAM },
    },
    {
      // NATS gives a stream with sources no default window.
      name: "no duplicate_window",
      applies: ({ duplicate_window }) => !duplicate_window,
      effect: "a retry or a repeated key would store an event twice",
      refusal: { use: "open", remedy: "set it with nats stream edit --dupe-window 2m" },
    },
    {
      name: "allow_msg_counter",
      applies: ({ allow_msg_counter }) => allow_msg_counter,
      effect: "it stores only counters",
      refusal: { use: "open", remedy: REPLACE_STREAM },
    },
    {
      name: "a subject_transform for the subjects of the bus",
      applies: ({ subject_transform: transform }, prefix) =>
        transform?.dest && subjectsOverlap(transform.src || ">", `${prefix}.>`),
      effect: "events would be stored under other topics",
      refusal: { use: "open", remedy: EDIT_STREAM },
    },
    {
      name: "consumer_limits with an inactive_threshold below one second",
      applies: ({ consumer_limits }) => (consumer_limits?.inactive_threshold || Infinity) < MIN_INACTIVE_NS,
      effect: "NATS would delete the consumer of a subscriber before its first event",
      refusal: { use: "open", remedy: EDIT_STREAM },
    },
  ],
  busStream: [
    {
      name: "the setting sealed",
      applies: ({ sealed }) => sealed,
      effect: "it takes no more events",
      refusal: { use: "publish", remedy: REPLACE_STREAM },
    },
    {
      name: "consumer_limits with an inactive_threshold",
      applies: ({ consumer_limits }) => consumer_limits?.inactive_threshold,
      effect: "NATS would delete an idle group, and its finished jobs would run again",
      refusal: { use: "work", remedy: EDIT_STREAM },
    },
    {
      name: "deny_delete",
      applies: ({ deny_delete }) => deny_delete,
      effect: "Ollie cannot remove single events, such as expired ones",
      refusal: OWN_LIMITS,
    },
    {
      name: "deny_purge",
      applies: ({ deny_purge }) => deny_purge,
      effect: "Ollie cannot remove old events",
      refusal: OWN_LIMITS,
    },
    {
      name: "allow_msg_schedules",
      applies: ({ allow_msg_schedules }) => allow_msg_schedules,
      effect: "it cannot have the stream of Ollie's schedules as a source",
      refusal: { use: "schedule", remedy: REPLACE_STREAM },
    },
    {
      name: "consumer_limits with a max_ack_pending",
      applies: ({ consumer_limits }) => (consumer_limits?.max_ack_pending ?? 0) > 0,
      effect: "Ollie's consumers opt out of that default, which dead jobs would use up",
    },
    {
      name: "subject_delete_marker_ttl",
      applies: ({ subject_delete_marker_ttl }) => subject_delete_marker_ttl,
      effect: "subscribers and workers skip the markers that NATS writes",
    },
    {
      name: "max_msg_size",
      applies: ({ max_msg_size }) => max_msg_size > 0,
      effect: "longer events are refused",
    },
    {
      name: "discard new",
      applies: ({ discard, sealed }) => discard === "new" && !sealed,
      effect: "events are refused while it is full",
    },
    {
      name: "a placement",
      applies: ({ placement }) => placement?.cluster || placement?.tags?.length,
      effect: "the streams that Ollie adds get the same one",
    },
  ],
  sideStream: [
    {
      name: "a max_age",
      applies: ({ max_age }) => max_age > 0,
      effect: "NATS would drop records that Ollie needs",
      refusal: { use: "open", remedy: EDIT_STREAM },
    },
    {
      name: "max_bytes or max_msgs with discard old",
      applies: ({ max_bytes, max_msgs, discard }) => (max_bytes > 0 || max_msgs > 0) && discard !== "new",
      effect: "NATS would drop records that Ollie needs",
      refusal: { use: "open", remedy: "remove the limit, or set --discard new, with nats stream edit" },
    },
    {
      name: "a max_msgs_per_subject other than 1",
      applies: ({ max_msgs_per_subject }, prefix) => max_msgs_per_subject !== 1 && !hasSchedules(prefix),
      effect: "replaced records would stay",
      refusal: { use: "open", remedy: "set it with nats stream edit --max-msgs-per-subject 1" },
    },
    {
      name: "no allow_msg_schedules, or a retention other than workqueue",
      applies: ({ allow_msg_schedules, retention }, prefix) =>
        hasSchedules(prefix) && !(allow_msg_schedules && retention === RetentionPolicy.Workqueue),
      effect: "it cannot run Ollie's schedules",
      refusal: { use: "open", remedy: "delete this stream, and let Ollie create it" },
    },
    {
      name: "deny_purge or deny_delete",
      applies: ({ deny_purge, deny_delete }) => deny_purge || deny_delete,
      effect: "Ollie cannot remove its records",
      refusal: { use: "open", remedy: "NATS cannot change that, so delete this stream" },
    },
  ],
  group: [
    {
      name: "an inactive_threshold",
      applies: ({ inactive_threshold }) => inactive_threshold,
      effect: "NATS would delete the idle group, and its finished jobs would run again",
      refusal: UNSET_FOR_GROUP,
    },
    {
      name: "a max_deliver",
      applies: ({ max_deliver = -1 }) => max_deliver > 0,
      effect: "NATS would drop a job without a trace",
      refusal: { use: "work", remedy: `${UNSET_FOR_GROUP.remedy}, and pass --retries` },
    },
    {
      name: "a backoff",
      applies: ({ backoff }) => backoff?.length,
      effect: "NATS could hand out a job that is still running",
      refusal: { use: "work", remedy: `${UNSET_FOR_GROUP.remedy}, and pass --backoff` },
    },
    {
      name: "a max_ack_pending",
      applies: ({ max_ack_pending = -1 }) => max_ack_pending > 0,
      effect: "retrying and dead jobs could stop all others",
      refusal: { use: "work", remedy: "set it to -1 with nats consumer edit" },
    },
    {
      name: "headers_only",
      applies: ({ headers_only }) => headers_only,
      effect: "jobs would have no payloads",
      refusal: UNSET_FOR_GROUP,
    },
    {
      name: "a max_expires below one minute",
      applies: ({ max_expires }) => (max_expires || Infinity) < PULL_EXPIRY_MS * 1e6,
      effect: "NATS would refuse the requests of workers",
      refusal: UNSET_FOR_GROUP,
    },
    {
      name: "priority_groups",
      applies: ({ priority_groups }) => priority_groups?.length,
      effect: "NATS would refuse the requests of workers",
      refusal: UNSET_FOR_GROUP,
    },
    {
      name: "an ack_policy other than explicit",
      applies: ({ ack_policy }) => ack_policy !== AckPolicy.Explicit,
      effect: "unfinished jobs would count as done",
      refusal: REPLACE_GROUP,
    },
    {
      name: "mem_storage",
      applies: ({ mem_storage }) => mem_storage,
      effect: "finished jobs would run again after a restart of NATS",
      refusal: REPLACE_GROUP,
    },
    {
      // A consumer inherits it from the server's max_request_batch.
      name: "a max_batch",
      applies: ({ max_batch }) => max_batch,
      effect: "workers ask for fewer jobs at a time",
    },
  ],
  limits: [
    {
      codes: [TOO_MANY_CONSUMERS],
      reason: "the stream has reached its max_consumers, that of the account, or the server's default_max_consumers",
      remedy: "raise that limit, or delete unused groups",
    },
    {
      codes: [10_027],
      applies: ({ limits, streams }) => limits.max_streams > 0 && streams >= limits.max_streams,
      reason: "the account has reached its max_streams",
      remedy: "raise that limit, since a bus takes up to four streams",
    },
    {
      codes: [10_113],
      applies: ({ limits }) => limits.max_bytes_required,
      reason: "the account has max_bytes_required",
      remedy: "create the stream yourself, as docs/stores/nats.md shows; schedules need another account",
    },
    {
      codes: [10_002, 10_047],
      reason: "there is insufficient storage within the account's max_file or the server's max_file_store",
      remedy: "raise that limit, or remove events",
    },
    {
      codes: [10_120],
      reason: "the account has no tier of limits for that number of replicas",
      remedy: "give it the tier R1, which readers need, and that of the stream",
    },
    {
      codes: [10_107],
      reason: "the list of its filters exceeds the 4096 bytes of a consumer's description",
      remedy: "use wildcards, or several groups",
    },
  ],
};

/** Returns the settings of the table that a stream has. `prefix` is that of a bus or of a side stream. */
export function findStreamSettings(config: StreamConfig, prefix: string): Setting[] {
  const rows = [...SETTINGS.stream, ...prefix.startsWith("_ollie.") ? SETTINGS.sideStream : SETTINGS.busStream];
  return rows.filter(({ applies }) => applies(config, prefix));
}

/** Returns the settings of the table that the consumer of a work group has. */
export function findGroupSettings(config: ConsumerConfig): Setting[] {
  return SETTINGS.group.filter(({ applies }) => applies(config, ""));
}

/** Returns the limits that keep Ollie from adding a stream to an account, or to one of its tiers. */
export function findAccountLimits(account: AccountInfo): Pick<LimitRow, "reason" | "remedy">[] {
  const usages = [account, ...Object.values(account.tiers ?? {})];
  return SETTINGS.limits.filter(({ applies }) => usages.some((usage) => usage && applies?.(usage)));
}

/** Returns `has SETTING, so EFFECT; REMEDY` for the first setting that prevents a use; `undefined` if none does. */
export function explainRefusal(settings: readonly Setting[], use: Use): string | undefined {
  const setting = settings.find(({ refusal }) => refusal?.use === use || refusal?.use === "open");
  return setting && `has ${setting.name}, so ${setting.effect}; ${setting.refusal?.remedy}`;
}

/** Returns `REASON; REMEDY` if an error is that of a limit; `undefined` for any other. */
export function explainLimit(error: unknown): string | undefined {
  const limit = error instanceof JetStreamApiError && SETTINGS.limits.find(({ codes }) => codes.includes(error.code));
  return limit ? `${limit.reason}; ${limit.remedy}` : undefined;
}

/** Returns the reason in an error of a request to JetStream. For a limit, it has the limit's name and the remedy. */
export function explainRequestError(error: unknown): string {
  return explainLimit(error) ?? describeJetStreamError(error);
}
