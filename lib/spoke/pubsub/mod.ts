/**
 * Typed publishing and subscribing by `type:id`, as in GraphQL Yoga, over a `Spoke` or any other `Bus`:
 * {@linkcode createPubSub}. The operators `filter`, `map` and `pipe`, and `Repeater`, are those of Yoga.
 *
 * @module
 */
export { filter, map, pipe, Repeater } from "./library.ts";
export { createPubSub, type Payloads, type PubSub } from "./pubsub.ts";
export type { AnyEvents, EventArguments, EventMap } from "../../core/typed/names.ts";
