/**
 * The features of a directory and a SQLite bus that NATS lacks. Refusals and `ollie move` take their reasons from this
 * table, and `docs/stores/nats.md` shows it.
 *
 * @module
 */

/** A feature that NATS lacks. */
export interface MissingFeature {
  /** The name of the feature, as a heading. */
  readonly name: string;
  /** The option or the command that uses the feature. */
  readonly usage?: string;
  /** Why NATS lacks the feature, as the reason in an error. */
  readonly reason: string;
}

/** The features that NATS lacks. */
export const MISSING_FEATURES = {
  order: {
    name: "jobs in order of topic or id",
    usage: "work --order",
    reason: "JetStream hands the events of one topic to several workers at a time",
  },
  priority: {
    name: "priorities",
    usage: "pub --priority",
    reason: "JetStream hands jobs out in the order of their events",
  },
  rate: { name: "rate limits", usage: "work --rate", reason: "NATS does not limit the rate of jobs" },
  limit: {
    name: "concurrency limits",
    usage: "work --limit",
    reason: "JetStream's max_ack_pending also counts retrying and dead jobs, so they could use up the limit",
  },
  limitPerId: {
    name: "concurrency limits per id",
    usage: "work --limit-per-id",
    reason: "JetStream hands jobs out without regard to their ids",
  },
  coalesce: {
    name: "coalescing the jobs of a topic",
    usage: "work --coalesce",
    reason: "JetStream hands jobs out without regard to their topics",
  },
  poisonJobs: {
    name: "isolating a job that kills its worker",
    reason: "JetStream redelivers the jobs of a lost worker together, so all of them may end as dead",
  },
  droppedFilters: {
    name: "keeping a filter that has no worker",
    reason: "the filter's jobs hold up all other jobs; remove it with ollie jobs remove-filter",
  },
  announce: { name: "announcements", usage: "work --announce", reason: "NATS does not publish the end of a job" },
  history: {
    name: "job history, attempts and output",
    usage: "work --history",
    reason: "NATS keeps no finished jobs",
  },
  cancel: {
    name: "cancelling a waiting or running job",
    usage: "jobs cancel",
    reason: "NATS cancels a job only between two attempts",
  },
  sync: { name: "control over syncs", reason: "NATS decides by its own configuration when it writes to its disk" },
  longKeys: {
    name: "keys that last for days",
    usage: "pub --key-for 30d",
    reason: "NATS remembers a key only for the duplicate window of the stream, two minutes by default",
  },
  cronDays: {
    name: "some cron expressions",
    usage: "pub --cron",
    reason: "NATS cannot express L, W and #, or both a DAY and a WEEKDAY",
  },
  reservedHeaders: { name: "some names of headers", reason: "names that begin with nats- or ollie- are reserved" },
  keepLatest: {
    name: "keeping the latest event of each topic",
    usage: "prune --keep-latest",
    reason: "NATS purges all events up to a point, also the latest of a topic",
  },
  perTopic: {
    name: "limits per topic",
    usage: "prune --keep-per-topic",
    reason: "with a limit per topic, subscribers on NATS would miss events without a gap error",
  },
} as const satisfies Record<string, MissingFeature>;
