/**
 * The exports of a hub's `/spoke.js`: the client without the code of jobs, which most pages do not need.
 *
 * @module
 */
export type { Published, RawPublishOptions, RequestOptions } from "../core/bus/bus.ts";
export { BusError, type ErrorCode, RefusedEventError, SlowConsumerError } from "../platform/errors/bus_error.ts";
export { reply, RequestError } from "../core/bus/request.ts";
export type { NodeWorker, Port, WebPort } from "../platform/network/port.ts";
export { TopicError } from "../core/event/topic.ts";
export type { TypeAndId } from "../core/event/topic.ts";
export type {
  AnyEvents,
  DeclaredName,
  EventArguments,
  EventMap,
  ExtractPayload,
  PayloadByName,
  UndeclaredFilter,
  UndeclaredName,
} from "../core/event/typed_events.ts";
export { FilterError } from "../core/filter/filter.ts";
export {
  BaseSpoke as Spoke,
  type PayloadArguments,
  type RequestArguments,
  type SpokeOptions,
  type SpokePublishOptions,
  type SpokeStatusType,
  type SpokeTransport,
} from "./spoke.ts";
export type { ClientSocket, Transport } from "../backends/hub/transport.ts";
export type { TokenProvider, TokenSource } from "../backends/hub/token_source.ts";
export type { HubResponse } from "../backends/hub/http_request.ts";
export {
  type ListenerOptions,
  SpokeEvent,
  type SpokeEventInit,
  type SpokeListener,
  type SpokeStatus,
} from "./event.ts";
export type { SpokeState } from "./state.ts";
export type { SpokeSubscribeOptions, SpokeSubscription } from "./subscription.ts";
export type { SpokeHistoryOptions, SpokeHistoryPage } from "./history.ts";
export type { SpokePresence, SpokePresenceEvents, SpokePresenceOptions } from "./presence.ts";
export type { PresenceMember } from "../protocols/hub/presence.ts";
