/**
 * GraphQL Yoga's `PubSub` over a `Spoke` or a `Bus`.
 *
 * Yoga's own `createPubSub` talks to an `EventTarget`, which has no way to report a refusal or a gap. It also joins the
 * type and the id, so that the id `*` would be a wildcard. This one has the same methods, and returns the same
 * `Repeater`.
 *
 * @module
 */
import type { Published, RawBus } from "../../core/bus/bus.ts";
import { jsonToPayload, markText, type RawEvent } from "../../core/event/event.ts";
import { topicToTypeAndId } from "../../core/event/topic.ts";
import {
  type AnyEvents,
  type EventArguments,
  type EventMap,
  eventNameToFilter,
  type ExtractPayload,
  parsePublishArguments,
  parseSubscribeArguments,
  type SubscribeArguments,
} from "../../core/event/typed_events.ts";
import type { BusError } from "../../platform/errors/bus_error.ts";
import type { SpokeEvent } from "../event.ts";
import type { Spoke } from "../full_spoke.ts";
import type { SpokeSubscribeOptions } from "../subscription.ts";
import { Repeater } from "./library.ts";

/**
 * The payloads of a subscription: a `Repeater`. As in Yoga, the subscription begins with the first call of `next()`.
 * Reading `ready` begins it, too. `next()` rejects if the subscription is refused, has a gap, or loses its bus.
 *
 * @typeParam Payload type of the payloads. Bytes that are not text arrive as `null`
 */
export type Payloads<Payload> = Repeater<Payload> & {
  /** Resolves once no event published from then on can be missed. Rejects if the subscription cannot begin. */
  readonly ready: Promise<void>;
};

/**
 * Publishes and subscribes by type and id. An id may be any text, and matches only itself.
 *
 * @typeParam Events the arguments of `publish` for each type, as {@linkcode EventMap} shows
 */
export interface PubSub<Events extends EventMap<Events> = AnyEvents> {
  /**
   * Publishes one event.
   *
   * @param args the event's id, if the type has one, and its payload
   * @returns the id and the time that the bus gave the event
   * @throws {TopicError} If the type breaks a rule of topics, or the id is too long.
   * @throws {TypeError} If the payload is not a JSON value.
   * @throws {BusError} If the bus does not take the event.
   */
  publish<Type extends keyof Events & string>(type: Type, ...args: Events[Type]): Promise<Published>;

  /**
   * Subscribes to the events of a type and an id.
   *
   * @param args the id, if the type has one, and options such as `{ from: { last: 50 } }`
   * @throws {FilterError} If the type cannot be part of a filter.
   */
  subscribe<Type extends keyof Events & string>(
    type: Type,
    ...args: SubscribeArguments<Events[Type], SpokeSubscribeOptions>
  ): Payloads<ExtractPayload<Events[Type]>>;
}

/**
 * Creates a typed {@linkcode PubSub}. It holds nothing but its subscriptions, which end when the source is closed.
 *
 * @typeParam Events the arguments of `publish` for each type. Payloads are not checked when they arrive
 *
 * @example
 * ```ts
 * import { MemoryBus } from "@ollie/ollie";
 * import { createPubSub, map, pipe } from "@ollie/ollie/pubsub";
 * import assert from "node:assert/strict";
 *
 * await using bus = new MemoryBus();
 * const pubSub = createPubSub<{ said: [room: string, payload: { text: string }] }>(bus);
 * const said = pubSub.subscribe("said", "Living Room");
 * await said.ready;
 * await pubSub.publish("said", "Living Room", { text: "hello" });
 * for await (const text of pipe(said, map(({ text }) => text))) {
 *   assert.equal(text, "hello");
 *   break;
 * }
 * ```
 */
export function createPubSub<Events extends EventMap<Events> = AnyEvents>(
  source: Spoke<Events> | Spoke | RawBus,
): PubSub<Events>;
export function createPubSub(source: Spoke | RawBus): Record<keyof PubSub, unknown> {
  return {
    async publish(type: string, ...args: EventArguments): Promise<Published> {
      const { topic, json } = parsePublishArguments(type, args);
      if (!("publishJson" in source)) return await source.publish(topicToTypeAndId(topic), args.at(-1));
      // The event is the one that a hub stores for the same payload.
      const value: unknown = JSON.parse(json);
      const headers = source.capabilities.headers ? markText(value) : undefined;
      return await source.publish(topic, jsonToPayload(value, headers), { headers });
    },

    subscribe(type: string, ...args: SubscribeArguments<EventArguments, SpokeSubscribeOptions>): Payloads<unknown> {
      const { name, options } = parseSubscribeArguments<SpokeSubscribeOptions>(type, args);
      const filter = eventNameToFilter(name);
      const onGap = options?.onGap ?? throwError;
      if (!("publishJson" in source)) return createPayloadRepeater(() => source.subscribe(name, { ...options, onGap }));
      return createPayloadRepeater(() => source.subscribe(filter, { ...options, onGap, onUnreadable: onGap }));
    },
  };
}

function throwError(error: BusError): never {
  throw error;
}

/** A subscription of a `Spoke` or a `Bus`. */
interface SourceSubscription extends AsyncIterable<SpokeEvent | RawEvent> {
  readonly ready: Promise<unknown>;
  return(): Promise<unknown>;
}

/** Subscribes only on demand: an operator that was never read does not cancel its source. */
function createPayloadRepeater(subscribe: () => SourceSubscription): Payloads<unknown> {
  let subscription: SourceSubscription | undefined;
  const ensureSubscribed = () => subscription ??= subscribe();
  return new class extends Repeater<unknown> {
    get ready(): Promise<void> {
      return ensureSubscribed().ready.then(() => {});
    }

    // A `Repeater` that was never read does not report that it has stopped.
    override async return(value?: unknown): Promise<IteratorResult<unknown>> {
      const [result] = await Promise.all([super.return(value), subscription?.return()]);
      return result;
    }
  }(async (push, stop) => {
    try {
      for await (const event of ensureSubscribed()) await push("detail" in event ? event.detail : event.value());
    } finally {
      // A loop does not cancel a subscription whose `next()` has rejected.
      subscription?.return();
      stop();
    }
  });
}
