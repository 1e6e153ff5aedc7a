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

/** A name or a filter that selects the jobs of a group; `undefined` stands for those that it has. */
export type JobFilter<Events> = DeclaredName<Events> | UndeclaredFilter<Events> | undefined;

/** `string` if a filter matches a type, segment by segment; otherwise `never`. */
export type MatchingType<Filter, Type> = Filter extends ">" ? string
  : [Filter, Type] extends [`${infer Head}.${infer Rest}`, `${infer First}.${infer Others}`]
    ? (Head extends First | "*" ? MatchingType<Rest, Others> : never)
  : Type extends `${string}.${string}` ? never
  : (Filter extends "*" | Type | `${Type & string}:${string}` ? string : never);

/** The union of the jobs whose declared types a filter selects. There are none for `AnyEvents`. */
export type DeclaredJob<Events, Filter, Type extends keyof Events = keyof Events> = string extends Type ? never
  : Type extends
    (Filter extends "*" | undefined | DeclaredName<Events, Type> ? string : never) | MatchingType<Filter, Type>
    ? { value(): ExtractPayload<Events[Type]> } & SpokeJob<ExtractPayload<Events[Type]>, Type & string>
  : never;

/** The jobs that filters select. A filter that matches no declared type has any payload. */
export type SelectedJob<Events, Filter> = Filter extends unknown
  ? ([DeclaredJob<Events, Filter>] extends [never] ? SpokeJob : DeclaredJob<Events, Filter>)
  : never;
