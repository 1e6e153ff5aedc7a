/**
 * The events of an application, declared as GraphQL Yoga declares them: the arguments of `publish` for each type.
 * `Spoke` and `createPubSub` share these types, and read their arguments here.
 *
 * @module
 */
import { checkFilter, isLiteral } from "../filter/filter.ts";
import { checkTopic, eventNameToTopic, topicToTypeAndId, type TypeAndId, typeAndIdToTopic } from "./topic.ts";

/** The arguments of `publish` after the type. */
export type EventArguments = [] | [payload: unknown] | [id: string | number, payload: unknown];

/**
 * The form of an application's events: {@linkcode EventArguments} by type.
 *
 * ```ts
 * interface Events {
 *   "message.sent": [room: string, payload: { text: string }];
 *   color: [payload: string];
 *   reset: [];
 * }
 * ```
 */
export type EventMap<Events> = { [Type in keyof Events]: EventArguments };

/** Events of any type, with any payload. */
export type AnyEvents = Record<string, EventArguments>;

/** The payload among {@linkcode EventArguments}; `null` if there is none. */
export type ExtractPayload<Arguments> = Arguments extends [...unknown[], infer Payload] ? Payload : null;

/** The arguments of Yoga's `subscribe` after the type: the id, if the type has one, and options. */
export type SubscribeArguments<Arguments, Options> = Arguments extends [infer Id, unknown] ? [id: Id, options?: Options]
  : [options?: Options];

/**
 * The names of declared events: `type:id`, or `type` if it has no id. In the form `{ type, id }`, the id is never a
 * wildcard. There are none for {@linkcode AnyEvents}.
 */
export type DeclaredName<Events, Type extends keyof Events = keyof Events> = string extends Type ? never
  : Type extends string
    ? (Events[Type] extends [infer Id, unknown] ? `${Type}:${string}` | { readonly type: Type; readonly id: Id } : Type)
  : never;

/** The payload of the declared events that have a name. */
export type PayloadByName<Events, Name> = {
  [Type in keyof Events]: Name extends DeclaredName<Events, Type> ? ExtractPayload<Events[Type]> : never;
}[keyof Events];

/** The names that need no declaration: those of answers, or every name for {@linkcode AnyEvents}. */
export type UndeclaredName<Events> = `reply.${string}` | (string extends keyof Events ? string | TypeAndId : never);

/** The names that need no declaration, and the filters that match several types. */
export type UndeclaredFilter<Events> =
  | UndeclaredName<Events>
  | `${"" | `${string}.`}${"*" | ">"}`
  | `${string}*.${string}`;

/** An event that an application publishes. */
export interface OutgoingEvent {
  /** A valid topic. */
  readonly topic: string;
  /** The payload, as JSON. */
  readonly json: string;
}

/**
 * Reads the arguments of `publish`.
 *
 * @param name the type; `type:id` if the arguments have no id
 * @param args the id and the payload, or the payload alone. `undefined` becomes `null`
 * @throws {TopicError} If the topic breaks a rule.
 * @throws {TypeError} If the payload is not a JSON value, such as bytes or a `Map`. Values inside it are not checked.
 */
export function parsePublishArguments(name: string | TypeAndId, args: readonly unknown[]): OutgoingEvent {
  if (typeof name !== "string") return parsePublishArguments(name.type, [name.id, args[0]]);
  const topic = args.length > 1 ? buildTopic(name, args[0]) : eventNameToTopic(name);
  checkTopic(topic);
  const payload = args.at(-1) ?? null;
  const kind = {}.toString.call(payload).slice("[object ".length, -1);
  // `JSON.stringify` writes bytes as an object, and a `Blob`, a `Map` or a `Promise` as {}.
  const json = !ArrayBuffer.isView(payload) && JSON.stringify(payload);
  if (!json || (json === "{}" && kind !== "Object" && !Object(payload).toJSON)) {
    throw new TypeError(`cannot publish ${JSON.stringify(topic)}: its payload (${kind}) is not JSON; convert it first`);
  }
  return { topic, json };
}

/**
 * Returns the filter for a name that an application subscribes to.
 *
 * @param name a type, `type:id`, `{ type, id }`, or a filter with a wildcard
 * @throws {FilterError} If the filter is invalid.
 */
export function eventNameToFilter(name: string | TypeAndId): string {
  const filter = typeof name !== "string"
    ? buildTopic(name.type, name.id)
    : isLiteral(name)
    ? eventNameToTopic(name)
    : name;
  checkFilter(filter);
  return filter;
}

/**
 * Reads the arguments of Yoga's `subscribe`.
 *
 * @param name the type; as for {@linkcode eventNameToFilter} if the arguments have no id
 * @param args the id, which is never a wildcard, and the options
 */
export function parseSubscribeArguments<Options extends object>(
  name: string,
  [first, second]: readonly [(string | number | Options)?, Options?],
): { readonly name: string | TypeAndId; readonly options: Options | undefined } {
  if (first === undefined || (typeof first === "object" && first !== null)) return { name, options: first ?? second };
  return { name: topicToTypeAndId(buildTopic(name, first)), options: second };
}

function buildTopic(type: string, id: unknown): string {
  if (typeof id !== "string" && typeof id !== "number") {
    throw new TypeError(`cannot use ${String(id)} as an id of ${JSON.stringify(type)}: pass a string or a number`);
  }
  return typeAndIdToTopic({ type, id: `${id}` });
}
