/**
 * The `Spoke` with its jobs. They are in a subclass, so that a hub's `/spoke.js` can leave their code out.
 *
 * @module
 */
import { HubDelayedEvents, HubGroups } from "../backends/hub/hub_api.ts";
import { connectWorker, HubWorker } from "../backends/hub/hub_worker.ts";
import { reply } from "../core/bus/request.ts";
import { topicToTypeAndId, type TypeAndId } from "../core/event/topic.ts";
import { type AnyEvents, type EventMap, eventNameToFilter } from "../core/event/typed_events.ts";
import type { DeclaredName, ExtractPayload, UndeclaredFilter } from "../core/event/typed_events.ts";
import { toFilterList } from "../core/filter/filter.ts";
import { RawJob } from "../core/work/job.ts";
import { JobWorkers } from "../core/work/job_worker.ts";
import { checkGroupSettings } from "../core/work/work.ts";
import type { JobDetails, JobHandler, Jobs, JobWorker, JobWorkerOptions, RawWorkOptions } from "../core/work/work.ts";
import { BusError } from "../platform/errors/bus_error.ts";
import { BaseSpoke, getClient } from "./spoke.ts";

/**
 * A job of a `Spoke`. It has the `detail` and the `name` of a `SpokeEvent`.
 *
 * @typeParam Detail type of the payload, which is not checked
 *
 * @example
 * ```ts
 * import type { SpokeJob } from "@ollie/ollie/spoke";
 *
 * function logOrder({ name, detail, attempt }: SpokeJob<{ item: string }>): void {
 *   console.log(`order ${name.id}, attempt ${attempt}: ${detail.item}`);
 * }
 * ```
 */
export class SpokeJob<Detail = unknown, Type extends string = string> extends RawJob {
  /** The payload, as a JSON value. */
  readonly detail: Detail = this.value();
  /** Type and id as the application published them: `{ type: "room", id: "Living Room" }`. */
  readonly name: TypeAndId = topicToTypeAndId(this.topic);
  /** The type in `name`. Comparing it narrows a job of several types. */
  readonly type: Type = this.name.type as Type; // The filters of the group select the types.
}

/** A name or a filter that selects the jobs of a group; `undefined` keeps its existing filters. */
export type JobFilter<Events> = DeclaredName<Events> | UndeclaredFilter<Events> | undefined;

/** `string` if a filter matches a type, segment by segment; otherwise `never`. */
export type TypeMatch<Filter, Type> = Filter extends ">" ? string
  : [Filter, Type] extends [`${infer Head}.${infer Rest}`, `${infer First}.${infer Others}`]
    ? (Head extends First | "*" ? TypeMatch<Rest, Others> : never)
  : Type extends `${string}.${string}` ? never
  : (Filter extends "*" | Type | `${Type & string}:${string}` ? string : never);

/** The union of the jobs whose declared types a filter selects. There are none for `AnyEvents`. */
export type DeclaredJob<Events, Filter, Type extends keyof Events = keyof Events> = string extends Type ? never
  : Type extends
    (Filter extends "*" | undefined | DeclaredName<Events, Type> ? string : never) | TypeMatch<Filter, Type>
    ? { value(): ExtractPayload<Events[Type]> } & SpokeJob<ExtractPayload<Events[Type]>, Type & string>
  : never;

/** The jobs that filters select. A filter that matches no declared type has any payload. */
export type SelectedJob<Events, Filter> = Filter extends unknown
  ? ([DeclaredJob<Events, Filter>] extends [never] ? SpokeJob : DeclaredJob<Events, Filter>)
  : never;

/** The names or filters of a group; `undefined` keeps its existing filters. */
type Names = string | TypeAndId | readonly (string | TypeAndId)[] | undefined;

/**
 * A client of a hub, as an `EventTarget`.
 *
 * - `addEventListener(name, listener)` subscribes. Removing the last listener unsubscribes. An event is dispatched as
 *   a {@linkcode SpokeEvent}, once for each name with a listener that matches it.
 * - {@linkcode Spoke.subscribe} returns events for a loop, and can begin with stored ones.
 * - {@linkcode Spoke.history} returns older events, and {@linkcode Spoke.presence} the users in a topic.
 * - {@linkcode Spoke.request} waits for the answer of `reply(spoke, …)`, or of a worker with `reply: true`.
 * - {@linkcode Spoke.work} calls a function for the jobs of a work group.
 * - {@linkcode Spoke.findJob} looks a job up, and {@linkcode Spoke.cancelDelayed} cancels a reminder.
 * - {@linkcode Spoke.publish} and `dispatchEvent(new CustomEvent(name, { detail }))` publish. The event is not
 *   dispatched locally: the hub sends it to every subscriber, this `Spoke` included if it has subscribed.
 *
 * A name is `type` or `type:id`. The id begins after the first colon, and may be any text. To a subscriber, a name with
 * a wildcard is a filter, such as `message.>` or `room:*`. The methods also take a name as `{ type, id }`, whose id
 * is never a wildcard; only those of `EventTarget` need a string.
 *
 * With a URL, the `Spoke` connects at once and reconnects whenever the connection closes. Then its subscriptions
 * resume. If the bus stores its events, none is missed, and none is received twice. Events that are published without a
 * connection are queued, up to `maxQueueBytes`. An event that the hub had not acknowledged is sent again. It is never
 * lost, and is stored once if the bus still remembers it.
 *
 * If the hub refuses a fixed token, the `Spoke` is closed, and `ready` rejects with the reason. If that token expires
 * or is revoked, the hub closes the connection with code 4401, and the `Spoke` is closed.
 *
 * With a {@linkcode TokenProvider}, the `Spoke` renews its token on the open connection. It reports each failure as an
 * `__error`, and retries. Subscriptions and workers that the new token does not allow fail with `forbidden`. A token
 * for another user closes the `Spoke`.
 *
 * With an open socket, a port or a worker ({@linkcode SpokeTransport}) there is one connection. When that closes, the
 * `Spoke` dispatches `__disconnected` and is closed: `ready` rejects, and publishing throws a {@linkcode BusError}.
 * Two `Spoke`s at the ends of a port or a worker exchange live events without a hub.
 *
 * Status events are `CustomEvent`s with a {@linkcode SpokeStatus}:
 *
 * | type | when |
 * | --- | --- |
 * | `__connected` | a connection has opened |
 * | `__disconnected` | the connection has closed; with a URL, the `Spoke` reconnects, unless its login has ended |
 * | `__missed` | events were removed or cannot be read, or may have been missed, since the bus stores none |
 * | `__error` | a connection could not be made, or the hub refused a request |
 *
 * @typeParam Events the arguments of `publish` for each type, as {@linkcode EventMap} shows. Payloads are not checked
 * when they arrive
 *
 * @example
 * ```ts
 * import { MemoryBus } from "@ollie/ollie";
 * import { Hub } from "@ollie/ollie/hub";
 * import { Spoke } from "@ollie/ollie/spoke";
 * import assert from "node:assert/strict";
 *
 * // A minimal hub server.
 * await using bus = new MemoryBus();
 * const hub = new Hub(bus);
 * const server = Deno.serve({ port: 0, onListen() {} }, (request) => {
 *   const { socket, response } = Deno.upgradeWebSocket(request, { protocol: "ollie.batch.v1" });
 *   socket.onopen = () => hub.addConnection(socket);
 *   return response;
 * });
 *
 * const spoke = new Spoke<{ said: [room: string, payload: { text: string }] }>(`ws://localhost:${server.addr.port}`);
 * const heard = new Promise((resolve) => {
 *   spoke.addEventListener("said:*", ({ name, detail }) => resolve(`${name.id}: ${detail.text}`));
 * });
 * await spoke.publish("said:Living Room", { text: "hello" });
 * assert.equal(await heard, "Living Room: hello");
 *
 * await spoke.close();
 * await hub.close();
 * await server.shutdown();
 * ```
 */
export class Spoke<Events extends EventMap<Events> = AnyEvents> extends BaseSpoke<Events> {
  readonly #workers = new JobWorkers((job, value, error) => reply<unknown>(this, job, value, error));
  /** The jobs of each worker and each loop, until it has left its group. */
  readonly #joined = new Set<Jobs>();
  #isClosed = false;

  /**
   * Calls a function for the jobs of a work group. Each event is a job for one worker of each group. Closing the
   * `Spoke` waits for the running jobs.
   *
   * With a URL, the worker has a connection of its own. If that is lost, the `signal` of each job is aborted, and the
   * worker joins the group again. A port, a `Worker` or an open socket carries one worker of each group.
   *
   * @param group name of the group, which is created if it is missing: letters, digits, `-` and `_`
   * @param filter the events of the group, the same for all its workers; `undefined` keeps the group's existing filters
   * @param handler runs one job. With `reply: true`, the JSON value that it returns answers a request
   * @throws {FilterError} If one of the filters is invalid.
   * @throws {BusError} If the name or an option is invalid, or the port has a worker of that group already.
   *
   * @example
   * ```ts
   * import type { JobWorker, Spoke } from "@ollie/ollie/spoke";
   *
   * function logOrders(spoke: Spoke<{ ordered: [id: string, payload: { item: string }] }>): JobWorker {
   *   return spoke.work("log", "ordered:*", ({ name, detail }) => console.log(name.id, detail.item));
   * }
   * ```
   */
  work<const Filter extends JobFilter<Events> = undefined>(
    group: string,
    filter: Filter | readonly Filter[],
    handler: JobHandler<SelectedJob<Events, Filter>>,
    options?: JobWorkerOptions,
  ): JobWorker;
  /**
   * Returns the jobs of a work group, for a loop that answers each of them itself.
   *
   * @param filter the events of the group `@default the group's existing filters, or ">" for a new group`
   */
  work<const Filter extends JobFilter<Events> = undefined>(
    group: string,
    filter?: Filter | readonly Filter[],
    options?: RawWorkOptions,
  ): Jobs<SelectedJob<Events, Filter>>;
  work(group: string, names?: Names, handler: JobHandler<never> | RawWorkOptions = {}, options?: JobWorkerOptions) {
    // The filters select the jobs that the handler takes.
    return this.#workers.work((options) => this.#joinGroup(group, names, options), handler as JobHandler, options);
  }

  #joinGroup(group: string, names: Names, options: RawWorkOptions): Jobs {
    checkGroupSettings(group, options);
    const client = getClient(this);
    if ([...client.observers].some((worker) => worker instanceof HubWorker && worker.group === group)) {
      throw new BusError(
        "conflict",
        `cannot work on the group ${group}: ${client.name} has a worker of it already; raise its concurrency`,
      );
    }
    const filters = names === undefined ? undefined : toFilterList([names].flat().map(eventNameToFilter));
    const request = { group, filters, options, jobClass: SpokeJob };
    const onLeft = () => void this.#joined.delete(jobs);
    const jobs: Jobs = client.transport.canReconnect
      ? connectWorker(client.transport, request, onLeft)
      : new HubWorker(client, request, onLeft).jobs;
    this.#joined.add(jobs);
    if (this.#isClosed) jobs.return();
    return jobs;
  }

  /**
   * Looks a job up, over the hub's HTTP. A token without `work=GROUP` finds only the jobs of its own name's events, and
   * neither their errors nor their output.
   *
   * @param id the id that `publish` has returned. A delayed event gets another one when it is due
   * @returns `undefined` if the group has no such job, or does not remember it any more
   * @throws {BusError} If the hub is unreachable, the group is missing, or the `Spoke` has no URL. A token without
   * `work=GROUP` gets `forbidden` for each job that it does not find.
   */
  findJob(group: string, id: string): Promise<JobDetails | undefined> {
    return new HubGroups(getClient(this).transport).job(group, id);
  }

  /**
   * Cancels a delayed or recurring event, over the hub's HTTP. A restricted token cancels only those of its own name.
   *
   * @param id the id that `publish` has returned
   * @returns `false` if there is none to cancel: it may have been published, or belong to another name
   * @throws {BusError} If the hub is unreachable, or the `Spoke` has no URL.
   */
  cancelDelayed(id: string): Promise<boolean> {
    return new HubDelayedEvents(getClient(this).transport).cancel(id);
  }

  /** Waits for the running jobs of its workers, then closes as {@linkcode BaseSpoke.close} does. */
  override close(): Promise<void> {
    return this.#workers.close(() => {
      this.#isClosed = true;
      return [...Array.from(this.#joined, (jobs) => jobs.return()), super.close()];
    });
  }
}
