/**
 * The parts from which a backend is made. A backend extends {@linkcode AbstractBus}. If it stores events in one order,
 * {@linkcode LogSubscriptions} implements its subscriptions. `docs/guides/backend.md` writes such a backend, and tests
 * it with `@ollie/ollie/conformance`.
 *
 * @module
 */
export type { ProducerSequence, Publisher, Selection } from "./bus.ts";
export type { DelayedEvents } from "./delayed.ts";
export { AbstractBus } from "./abstract_bus.ts";
export { NO_CAPABILITIES } from "./capabilities.ts";
export { checkCapabilities, checkPublish } from "./publish/options.ts";
export type { BusSummary, CatalogEntry, EventCatalog, TopicCount } from "./catalog.ts";
export type { EventHead, EventKey, EventParts } from "../event/event.ts";
export { OversizedEventError } from "../event/errors.ts";
export { REPLY_ERROR, REPLY_TO } from "./request.ts";
export type { JobAction, JobAnswer, JobLease, JobOutput, JobOwner, LeaseAction, SettleResult } from "../work/job.ts";
export type {
  Attempt,
  GroupSettings,
  JobDetails,
  JobState,
  OpenJobState,
  Rate,
  WorkGroups,
  WorkOrder,
} from "../work/work.ts";
export { type Clock, createIncreasingClock, formatTime, systemClock } from "../../platform/time/clock.ts";
export { checkTopic, MAX_TOPIC_BYTES, RESERVED_PREFIX } from "../event/topic.ts";
export { type LogSubscriptionOptions, LogSubscriptions, type TailedLog } from "./subscription/log_subscription.ts";
export type { Log, LogQuery, LogStart, OffsetOrder, Snapshot } from "./subscription/log.ts";
export type { Entry, EventReference, Page } from "./subscription/log.ts";
export { type FollowLog, type TailListener, Tails } from "./subscription/tail.ts";
