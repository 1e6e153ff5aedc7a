/**
 * The jobs of a `Spoke`, and their types.
 *
 * @module
 */
import { topicToTypeAndId, type TypeAndId } from "../core/event/topic.ts";
import type { DeclaredName, ExtractPayload, UndeclaredFilter } from "../core/event/typed_events.ts";
import { Job } from "../core/work/job.ts";

/**
 * A job of a `Spoke`. It has the `detail` and the `name` of a `SpokeEvent`.
 *
 * @typeParam Detail type of the payload, which is not checked
 */
export class SpokeJob<Detail = unknown, Type extends string = string> extends Job {
  /** The payload, as a JSON value. */
  readonly detail: Detail = this.value();
  /** Type and id as the application published them: `{ type: "room", id: "Living Room" }`. */
  readonly name: TypeAndId = topicToTypeAndId(this.topic);
  /** The type in `name`. Comparing it narrows a job of several types. */
  readonly type: Type = this.name.type as Type; // The filters of the group select the types.
}

/** A name or a filter that selects the jobs of a group. */
export type JobFilter<Events> = DeclaredName<Events> | UndeclaredFilter<Events>;

/** Whether a filter matches a type, segment by segment. */
export type MatchesType<Filter, Type> = Filter extends ">" ? true
  : [Filter, Type] extends [`${infer Head}.${infer Rest}`, `${infer First}.${infer Others}`]
    ? (Head extends First | "*" ? MatchesType<Rest, Others> : false)
  : Type extends `${string}.${string}` ? false
  : Filter extends "*" | Type | `${Type & string}:${string}` ? true
  : false;

/** The declared types that a filter selects. There are none for `AnyEvents`. */
export type SelectedType<Events, Filter, Type extends keyof Events = keyof Events> = string extends Type ? never
  : Type extends unknown
    ? (Filter extends "*" | DeclaredName<Events, Type> ? Type : MatchesType<Filter, Type> extends true ? Type : never)
  : never;

/** The job of each of these declared types. */
export type DeclaredJob<Events, Type> = Type extends keyof Events & string
  ? { value(): ExtractPayload<Events[Type]> } & SpokeJob<ExtractPayload<Events[Type]>, Type>
  : never;

/** The jobs that filters select: a union of the declared types. A filter that matches none has any payload. */
export type SelectedJob<Events, Filter> = Filter extends unknown
  ? ([SelectedType<Events, Filter>] extends [never] ? SpokeJob : DeclaredJob<Events, SelectedType<Events, Filter>>)
  : never;
