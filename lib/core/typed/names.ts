/**
 * The names of an application's events, and the types that a name selects. The events are declared as GraphQL Yoga
 * declares them: by the arguments of `publish` for each type.
 *
 * @module
 */
import { checkTopic, eventNameToTopic, type TypeAndId, typeAndIdToTopic } from "../event/topic.ts";
import { checkFilter, isLiteral, toFilterList } from "../filter/filter.ts";
import { unescapeProgramFilter } from "../filter/foreign_wildcard.ts";
import type { Received } from "./received.ts";

/** The declaration of one type of event: it has no value, a value, or an id and a value. */
export type EventArguments = [] | [value: unknown] | [id: string | number, value: unknown];

/**
 * The form of an application's events: {@linkcode EventArguments} by type.
 *
 * ```ts
 * interface Events {
 *   "message.sent": [room: string, message: { text: string }];
 *   color: [color: string];
 *   reset: [];
 * }
 * ```
 */
export type EventMap<Events> = { [Type in keyof Events]: EventArguments };

/** Events of any type, with any value. */
export type AnyEvents = Record<string, EventArguments>;

/** The name of an event: `type:id`, or `type` if it has no id. In the form `{ type, id }`, the id is any text. */
export type Name<Events = AnyEvents> = DeclaredName<Events> | UndeclaredName<Events>;

/** A {@linkcode Name}, or a pattern with wildcards, such as `order.placed:*` or `order.>`. */
export type Filter<Events = AnyEvents> = DeclaredName<Events> | UndeclaredFilter<Events>;

/**
 * The `type` and `detail` of the events that a filter selects. If it selects several types, this is a union, which a
 * comparison of `type` narrows. `Job & Selected<Events, "order.placed:*">` is the parameter of a handler.
 */
export type Selected<Events, Selector> = string extends keyof Events
  ? { readonly type: string; readonly detail: unknown }
  : Selector extends unknown
    ? [DeclaredEvent<Events, Selector>] extends [never] ? { readonly type: string; readonly detail: unknown }
    : DeclaredEvent<Events, Selector>
  : never;

/**
 * The value among {@linkcode EventArguments}; `null` if there is none.
 *
 * @internal
 */
export type DeclaredValue<Arguments> = Arguments extends [...unknown[], infer Value] ? Value : null;

/**
 * The names of declared events. There are none for {@linkcode AnyEvents}.
 *
 * @internal
 */
export type DeclaredName<Events, Type extends keyof Events = keyof Events> = string extends Type ? never
  : Type extends string
    ? (Events[Type] extends [infer Id, unknown]
      ? `${Type}:${string}` | { readonly type: Type; readonly id: ValidId<Id> }
      : Type)
  : never;

/**
 * An id as it is declared, or as its text, which a received event has.
 *
 * @internal
 */
type ValidId<Id> = Id extends string | number ? Id | `${Id}` : never;

/**
 * The names that need no declaration: those of answers, or every name for {@linkcode AnyEvents}.
 *
 * @internal
 */
export type UndeclaredName<Events> = `reply.${string}` | UntypedName<Events>;

/**
 * Every name for {@linkcode AnyEvents}, and otherwise none. The methods of `Bus` accept it beside their type parameter.
 * The compiler can then match them with those of a class, so that a `Spoke<Events>` is a plain `Bus`.
 *
 * @internal
 */
export type UntypedName<Events> = string extends keyof Events ? AnyName : never;

/**
 * One filter or several.
 *
 * @internal
 */
export type Filters<Events, Selector> = Selector | UntypedName<Events> | readonly (Selector | UntypedName<Events>)[];

/**
 * The names that need no declaration, the topics of Ollie's own events, and the filters that match several types.
 *
 * @internal
 */
export type UndeclaredFilter<Events> =
  | UndeclaredName<Events>
  | `ollie.${string}`
  | `${"" | `${string}.`}${"*" | ">"}`
  | `${string}*.${string}`;

/**
 * A name or a filter of any event.
 *
 * @internal
 */
export type AnyName = string | { readonly type: string; readonly id: string | number };

/**
 * The value of the events that have a name.
 *
 * @internal
 */
export type ValueByName<Events, EventName> = string extends keyof Events ? unknown
  : EventName extends DeclaredName<Events> ? {
      [Type in keyof Events]: EventName extends DeclaredName<Events, Type> ? DeclaredValue<Events[Type]> : never;
    }[keyof Events]
  : unknown;

/**
 * The arguments after a name. A value that may be `null` is optional.
 *
 * @internal
 */
export type ValueArguments<Value, Options> = null extends Value
  ? [value?: Value | undefined, options?: Options | undefined]
  : [value: Value, options?: Options | undefined];

/**
 * The arguments of a request. They are a union, since TypeScript would infer no name once the caller gives the type of
 * the answer.
 *
 * @internal
 */
export type RequestArguments<Events, Options, Type extends keyof Events = keyof Events> = string extends Type
  ? [name: AnyName, value?: unknown, options?: Options | undefined]
  : Type extends unknown ? (null extends DeclaredValue<Events[Type]> ? [
        name: DeclaredName<Events, Type>,
        value?: DeclaredValue<Events[Type]> | undefined,
        options?: Options | undefined,
      ]
      : [name: DeclaredName<Events, Type>, value: DeclaredValue<Events[Type]>, options?: Options | undefined])
  : never;

/**
 * The declared events that a filter selects.
 *
 * @internal
 */
type DeclaredEvent<Events, Selector, Type extends keyof Events = keyof Events> = string extends Type ? never
  : Type extends (Selector extends "*" | DeclaredName<Events, Type> ? string : never) | TypeMatch<Selector, Type> ? {
      readonly type: Type;
      readonly name: {
        readonly type: Type;
        readonly id: Events[Type] extends [infer Id, unknown] ? `${ValidId<Id>}` : string;
      };
      readonly detail: Received<DeclaredValue<Events[Type]>>;
    }
  : never;

/**
 * `string` if a filter matches a type, segment by segment; otherwise `never`.
 *
 * @internal
 */
type TypeMatch<Selector, Type> = Selector extends ">" ? string
  : [Selector, Type] extends [`${infer Head}.${infer Rest}`, `${infer First}.${infer Others}`]
    ? (Head extends First | "*" ? TypeMatch<Rest, Others> : never)
  : Type extends `${string}.${string}` ? never
  : (Selector extends "*" | Type | `${Type & string}:${string}` ? string : never);

/**
 * Returns the topic of a name.
 *
 * @throws {TopicError} If the topic breaks a rule.
 * @throws {TypeError} If the name is neither a string nor a type with an id.
 */
export function nameToTopic(name: AnyName): string {
  const topic = typeof name === "string" ? eventNameToTopic(name) : typeAndIdToTopic(checkTypeAndId(name));
  checkTopic(topic);
  return topic;
}

/**
 * Returns the filter of a name, or of a pattern with wildcards.
 *
 * @throws {FilterError} If the filter is invalid, or has a wildcard of another program.
 * @throws {TypeError} If the name is neither a string nor a type with an id.
 */
export function nameToFilter(name: AnyName): string {
  const filter = typeof name === "string"
    ? patternToFilter(unescapeProgramFilter(name))
    : typeAndIdToTopic(checkTypeAndId(name));
  checkFilter(filter);
  return filter;
}

function patternToFilter(pattern: string): string {
  return isLiteral(pattern) ? eventNameToTopic(pattern) : pattern;
}

/** Returns the filters of one name or several, as {@linkcode nameToFilter} does. */
export function namesToFilters(names: AnyName | readonly AnyName[]): readonly string[] {
  return toFilterList([names].flat().map(nameToFilter));
}

function checkTypeAndId(name: Exclude<AnyName, string>): TypeAndId {
  const { type, id } = Object(name);
  if (typeof type !== "string") {
    throw new TypeError(`cannot use ${String(name)} as the name of an event: pass "type", "type:id" or { type, id }`);
  }
  if (typeof id !== "string" && typeof id !== "number") {
    throw new TypeError(`cannot use ${String(id)} as an id of ${JSON.stringify(type)}: pass a string or a number`);
  }
  return { type, id: `${id}` };
}
