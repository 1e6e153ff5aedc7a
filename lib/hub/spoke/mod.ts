/**
 * Only the client of a hub: {@linkcode Spoke}, and {@linkcode SpokeRelay} for the tabs of a page. It uses only what
 * browsers have, so it also runs in Node (22 and later), Bun and Deno.
 *
 * ```ts ignore
 * import { Spoke } from "@ollie/ollie/spoke";
 *
 * const spoke = new Spoke("ws://127.0.0.1:8080/"); // the default of `ollie hub`
 * spoke.addEventListener("message.*", ({ topic, detail }) => console.log(topic, detail));
 * spoke.dispatchEvent(new CustomEvent("message.sent:conv-123", { detail: { text: "hello" } }));
 * ```
 *
 * @module
 */
export { BusError } from "../../bus/errors.ts";
export { BusEvent, type EventHeaders, type EventParts } from "../../bus/event/event.ts";
export { Job, type JobAnswer, type JobOwner } from "../../bus/job.ts";
export type { Jobs, WorkOptions, WorkOrder } from "../../bus/work.ts";
export { TopicError } from "../../bus/event/topic.ts";
export { FilterError } from "../../filter/filter.ts";
export { Spoke, type SpokeOptions, type SpokeStatusType, type SpokeTransport } from "./spoke.ts";
export type { ClientSocket, OtherWebSocket, Transport } from "../client/transport.ts";
export type { HubResponse } from "../client/http_request.ts";
export { SpokeEvent, type SpokeEventInit, type SpokeListener, type SpokeStatus } from "./event.ts";
export { SpokeState, type SpokeStateOptions } from "./state.ts";
export { SpokeRelay } from "./relay.ts";
