/**
 * GraphQL Yoga's `PubSub` over a `Bus`.
 *
 * Yoga's own `createPubSub` talks to an `EventTarget`, which has no way to report a refusal or a gap. It also joins the
 * type and the id, so that the id `*` would be a wildcard. This one has the same methods, and returns the same
 * `Repeater`.
 *
 * @module
 */
import type { Published } from "../../core/bus/bus.ts";
import type { Bus, SubscribeOptions, Subscription } from "../../core/typed/bus.ts";
import type { AnyEvents, DeclaredValue, EventArguments, EventMap } from "../../core/typed/names.ts";
import { nameToFilter } from "../../core/typed/names.ts";
import type { Received } from "../../core/typed/received.ts";
import type { BusError } from "../../platform/errors/bus_error.ts";
import { Repeater } from "./library.ts";

/** The arguments of Yoga's `subscribe` after the type: the id, if the type has one, and options. */
type SubscribeArguments<Arguments> = Arguments extends [infer Id, unknown]
  ? [id: Id, options?: SubscribeOptions | undefined]
  : [options?: SubscribeOptions | undefined];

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
   * @throws {TypeError} If the payload has no JSON, as a `Map` has none.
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
    ...args: SubscribeArguments<Events[Type]>
  ): Payloads<Received<DeclaredValue<Events[Type]>>>;
}

/**
 * Creates a typed {@linkcode PubSub}. It holds nothing but its subscriptions, which end when the source is closed.
 *
 * @typeParam Events the arguments of `publish` for each type. Payloads are not checked when they arrive
 *
 * @example
 * ```ts
 * import { openBus } from "@ollie/ollie";
 * import { createPubSub, map, pipe } from "@ollie/ollie/pubsub";
 * import assert from "node:assert/strict";
 *
 * await using bus = await openBus("mem:");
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
export function createPubSub<Events extends EventMap<Events> = AnyEvents>(bus: Bus<Events>): PubSub<Events>;
/** Creates a typed {@linkcode PubSub} over a bus without declared events. */
export function createPubSub<Events extends EventMap<Events> = AnyEvents>(bus: Bus): PubSub<Events>;
export function createPubSub(bus: Bus): Record<keyof PubSub, unknown> {
  return {
    publish(type: string, ...args: EventArguments): Promise<Published> {
      return args.length === 2 ? bus.publish({ type, id: args[0] }, args[1]) : bus.publish(type, args[0]);
    },

    subscribe(type: string, first?: string | number | SubscribeOptions, second?: SubscribeOptions): Payloads<unknown> {
      const hasId = first !== undefined && (typeof first !== "object" || first === null);
      const [name, options] = hasId ? [{ type, id: first }, second] : [type, first ?? second];
      // An invalid name must fail at this call, although the subscription begins later.
      nameToFilter(name);
      return createPayloadRepeater(() => bus.subscribe(name, { ...options, onGap: options?.onGap ?? throwError }));
    },
  };
}

function throwError(error: BusError): never {
  throw error;
}

/** Subscribes only on demand: an operator that was never read does not cancel its source. */
function createPayloadRepeater(subscribe: () => Subscription): Payloads<unknown> {
  let subscription: Subscription | undefined;
  const ensureSubscribed = () => subscription ??= subscribe();
  return new class extends Repeater<unknown> {
    get ready(): Promise<void> {
      return ensureSubscribed().ready;
    }

    // A `Repeater` that was never read does not report that it has stopped.
    override async return(value?: unknown): Promise<IteratorResult<unknown>> {
      const [result] = await Promise.all([super.return(value), subscription?.return()]);
      return result;
    }
  }(async (push, stop) => {
    try {
      for await (const event of ensureSubscribed()) await push(event.detail);
    } finally {
      // A loop does not cancel a subscription whose `next()` has rejected.
      subscription?.return();
      stop();
    }
  });
}
