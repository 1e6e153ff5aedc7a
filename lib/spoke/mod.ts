/**
 * Only the client of a hub: {@linkcode Spoke}, and {@linkcode SpokeRelay} for the tabs of a page. It uses only what
 * browsers have, so it also runs in Node (22 and later), Bun and Deno.
 *
 * ```ts ignore
 * import { Spoke } from "@ollie/ollie/spoke";
 *
 * const spoke = new Spoke("ws://127.0.0.1:8080/"); // the default of `ollie hub`
 * spoke.addEventListener("message.*", ({ topic, detail }) => console.log(topic, detail));
 * await spoke.publish("message.sent:conv-123", { text: "hello" });
 * ```
 *
 * @module
 */
export type { Published } from "../core/bus/bus.ts";
export { BusError, RefusedEventError, SlowConsumerError } from "../platform/errors/bus_error.ts";
export type { ErrorCode } from "../platform/errors/error_code.ts";
export { BusEvent, type EventHeaders, type EventParts } from "../core/event/event.ts";
export { Job, JobCancelledError } from "../core/work/job.ts";
export type { JobAction, JobAnswer, JobLease, JobOutput, JobOwner } from "../core/work/job.ts";
export type { GroupSettings, Jobs, Rate, WorkOptions, WorkOrder } from "../core/work/work.ts";
export { TopicError } from "../core/event/topic.ts";
export type { TypeAndId } from "../core/event/type_and_id.ts";
export type {
  AnyEvents,
  DeclaredName,
  EventArguments,
  EventMap,
  ExtractPayload,
  PayloadByName,
  SubscribeArguments,
  UndeclaredName,
} from "../core/event/typed_events.ts";
export { FilterError } from "../core/filter/filter.ts";
export {
  Spoke,
  type SpokeOptions,
  type SpokePublishOptions,
  type SpokeStatusType,
  type SpokeTransport,
} from "./spoke.ts";
export type { ClientSocket, OtherWebSocket, Transport } from "../backends/hub/transport.ts";
export type { TokenProvider, TokenSource } from "../backends/hub/token_source.ts";
export type { HubResponse } from "../backends/hub/http_request.ts";
export { SpokeEvent, type SpokeEventInit, type SpokeListener, type SpokeStatus } from "./event.ts";
export { SpokeState, type SpokeStateOptions } from "./state.ts";
export type { SpokeSubscribeOptions, SpokeSubscription } from "./subscription.ts";
export { SpokeRelay } from "./relay.ts";
export type { SpokeHistoryOptions, SpokeHistoryPage } from "./history.ts";
export type { SpokePresence, SpokePresenceEvents, SpokePresenceOptions } from "./presence.ts";
export type { PresenceMember } from "../protocols/hub/presence.ts";
