/**
 * The exports that the main module and that of the `Spoke` share: the typed bus, and its errors.
 *
 * @module
 */
export type {
  BatchWorkOptions,
  Bus,
  Later,
  PublishOptions,
  SubscribeOptions,
  Subscription,
  Worker,
  WorkOptions,
} from "./bus.ts";
export { type BusEvent, type Job, SpokeEvent } from "./event.ts";
export type { ListenerOptions, SpokeListener, SpokeStatus } from "./event.ts";
export type { AnyEvents, EventArguments, EventMap, Filter, Name, Selected } from "./names.ts";
export type { Received } from "./received.ts";
export type { State, StateEvents } from "./state.ts";
export type { Published, RequestOptions } from "../bus/bus.ts";
export type { DelayedEvent } from "../bus/delayed.ts";
export type { CursorStore } from "../bus/position/cursor_store.ts";
export type { Position, StartPosition } from "../bus/position/position.ts";
export { reply, RequestError } from "../bus/request.ts";
export { GapError, UnreadableEventError } from "../event/errors.ts";
export type { EventHeaders } from "../event/event.ts";
export { TopicError, type TypeAndId } from "../event/topic.ts";
export { FilterError } from "../filter/filter.ts";
export { JobCancelledError, type RetryOptions } from "../work/job.ts";
export type { Attempt, GroupSettings, GroupStatus, JobDetails, JobState, JobStatus } from "../work/work.ts";
export type { OpenJobState, Rate, RetryJobsOptions, WorkerSettings, WorkerStatus } from "../work/work.ts";
export type { WorkGroups, WorkOrder } from "../work/work.ts";
export {
  BusError,
  type ErrorCode,
  type ErrorText,
  type PublicText,
  RefusedEventError,
  SlowConsumerError,
} from "../../platform/errors/bus_error.ts";
