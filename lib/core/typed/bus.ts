/**
 * The bus as an application sees it: names and values instead of topics and bytes. `openBus` returns one for every
 * address, and a `Spoke` is one.
 *
 * @module
 */
import type { BusError } from "../../platform/errors/bus_error.ts";
import type { Published, RequestOptions } from "../bus/bus.ts";
import type { DelayedEvent } from "../bus/delayed.ts";
import type { CursorStore } from "../bus/position/cursor_store.ts";
import type { Position, StartPosition } from "../bus/position/position.ts";
import type { EventHeaders } from "../event/event.ts";
import type { TypeAndId } from "../event/topic.ts";
import type { WorkerSettings, WorkGroups } from "../work/work.ts";
import type { BusEvent, Job } from "./event.ts";
import type { AnyEvents, EventMap, Filter, Filters, Name, Selected } from "./names.ts";
import type { AnyName, RequestArguments, UntypedName, ValueArguments, ValueByName } from "./names.ts";
import type { Received } from "./received.ts";
import type { State } from "./state.ts";

/**
 * A bus, to which a program publishes events, and from which it receives them.
 *
 * An event has a name and a value. A name is `type` or `type:id`, where the id is any text. Bytes are stored as they
 * are, a string as its text, and any other value as JSON. Each method refuses an unknown or wrong option with a
 * {@linkcode BusError} whose code is `invalid`. If the bus lacks a feature, the code is `unsupported`.
 *
 * @typeParam Events the id and the value of each type, as {@linkcode EventMap} shows. Values are not checked when they
 * arrive
 *
 * @example
 * ```ts
 * import { type Bus, openBus } from "@ollie/ollie";
 * import assert from "node:assert/strict";
 *
 * type Events = { "order.placed": [customer: string, order: { id: number }] };
 *
 * const mails: string[] = [];
 * function startMailer(bus: Bus<Events>) {
 *   return bus.work("mail", "order.placed:*", ({ name, detail }) => mails.push(`${name.id} ordered ${detail.id}`));
 * }
 *
 * await using bus = await openBus<Events>("mem:");
 * const mailer = startMailer(bus);
 * await bus.publish("order.placed:Ann Lee", { id: 7 });
 * await mailer.drain();
 * assert.deepEqual(mails, ["Ann Lee ordered 7"]);
 * ```
 */
export interface Bus<Events extends EventMap<Events> = AnyEvents> extends AsyncDisposable {
  // `Required` in the first member makes the compiler compare two buses by their members, not by their type arguments.
  /** Absent at run time. With it, the compiler accepts any bus as a plain `Bus`, but not as a bus of other events. */
  readonly "~events"?: Required<Events> | undefined;

  /**
   * Publishes one event. When the promise resolves, the bus has it. In a directory or a SQLite bus, it then survives a
   * power cut. Events keep the order of the calls, even if the caller does not wait for each.
   *
   * @param name `type`, `type:id` or `{ type, id }`
   * @param rest the value, of 10 MiB at most, and options. To publish text that is JSON already, set its `content-type`
   * @returns the id and the time that the bus gave the event
   * @throws {TopicError} If the type breaks a rule of topics, or the id is too long.
   * @throws {TypeError} If the value has no JSON, as a `Map` has none.
   * @throws {BusError} If the bus did not take the event. With the code `unknown-outcome`, it may have.
   */
  publish<const EventName extends Name<Events>>(
    name: EventName | UntypedName<Events>,
    ...rest: ValueArguments<ValueByName<Events, EventName>, PublishOptions>
  ): Promise<Published>;

  /**
   * Subscribes to the events that match any of the filters, for a `for await` loop. If the bus stores its events, a
   * slow loop loses none.
   *
   * @param filter a name, a pattern such as `order.placed:*` or `order.>`, or several
   * @throws {FilterError} If a filter is invalid.
   */
  subscribe<const Selector extends Filter<Events>>(
    filter: Filters<Events, Selector>,
    options?: SubscribeOptions,
  ): Subscription<BusEvent & Selected<Events, Selector>>;

  /**
   * Follows the last event of each topic that matches a filter. The bus must store its events.
   *
   * @throws {FilterError} If the filter is invalid.
   */
  state<const Selector extends Filter<Events>>(
    filter: Selector | UntypedName<Events>,
  ): State<Selected<Events, Selector>["detail"]>;

  /**
   * Publishes a request, and waits for its first answer. A worker with the option `reply` answers it, or a subscriber
   * that calls `reply`.
   *
   * @typeParam Answer type of the value that the answer was sent with, which is not checked
   * @param args the name, the value, and options
   * @throws {RequestError} If no answer comes in time, or the answer is an error.
   * @throws {BusError} If the bus did not take the request.
   */
  request<Answer = unknown>(...args: RequestArguments<Events, RequestOptions>): Promise<BusEvent<Received<Answer>>>;

  /**
   * Calls a function for the jobs of a work group. Each event is a job for one worker of each group.
   *
   * Returning acknowledges the job. Throwing fails the attempt, and the group tries the job again after a backoff. So
   * does the death of the worker. A handler may also answer the job itself, as with `job.fail()`.
   *
   * @param group name of the group, which is created if it is missing: letters, digits, `-` and `_`
   * @param filter the events that this worker handles, 100 filters at most. A new filter widens the group
   * @throws {FilterError} If a filter is invalid.
   * @throws {BusError} If the name or an option is invalid, or the bus has no work groups.
   */
  work<const Selector extends Filter<Events>>(
    group: string,
    filter: Filters<Events, Selector>,
    handler: (job: Job & Selected<Events, Selector>) => unknown,
    options?: WorkOptions<Job & Selected<Events, Selector>>,
  ): Worker;

  /**
   * Like {@linkcode Bus.work}, but calls the function with an array of jobs, as for one `INSERT` of many rows.
   *
   * Returning acknowledges all of them. After an error or a timeout, the function is called for each half. Only a
   * call for a single job counts as its attempt. So the function must be safe to repeat. A job that has failed before
   * always runs alone. An answer that the function gives to a single job stands.
   *
   * @throws {FilterError} If a filter is invalid.
   * @throws {BusError} If the name or an option is invalid, or the bus has no work groups.
   */
  workInBatches<const Selector extends Filter<Events>>(
    group: string,
    filter: Filters<Events, Selector>,
    handler: (jobs: (Job & Selected<Events, Selector>)[]) => unknown,
    options?: BatchWorkOptions<Job & Selected<Events, Selector>>,
  ): Worker;

  /** The delayed and the recurring events that are not due yet. */
  readonly later: Later<Name<Events>>;

  /** The work groups and their jobs, as `ollie jobs` shows and changes them. */
  readonly jobs: WorkGroups;

  /**
   * Closes the workers, waits for their running jobs, and then cancels the subscriptions. Later calls fail with the
   * code `closed`. Published events stay.
   */
  close(): Promise<void>;
}

/** Options of {@linkcode Bus.publish}. An event takes one of `delayMs`, `due` and `cron` at most. */
export interface PublishOptions {
  /**
   * An idempotency key of 1 to 1000 characters, which belongs to the event's name. Of the events with one name and key,
   * the first wins for `keyForMs`. Later calls store nothing, and return its id and time with `duplicate`.
   *
   * The key of a delayed or recurring event names its schedule instead, and the last wins: it replaces the waiting
   * one. {@linkcode Later.cancel} takes that key. Once the event is published, the same `due` is a repeat.
   */
  readonly key?: string | undefined;
  /**
   * Time for which the bus remembers the `key`, in milliseconds: up to 365 days. The key outlives a prune of its event.
   * A recurring event cannot have this option. `mem:` refuses it, and so does NATS beyond its duplicate window.
   *
   * @default two minutes
   */
  readonly keyForMs?: number | undefined;
  /**
   * Time until the event is published, in milliseconds. A hub counts it on its own clock. Until then,
   * {@linkcode Bus.later} has the event. Some process must subscribe to the bus, work on it or serve it when it is due.
   */
  readonly delayMs?: number | undefined;
  /** When to publish the event, as with `delayMs`. A string is a time as for `ollie pub --at`. */
  readonly due?: Date | string | undefined;
  /**
   * A cron expression, such as `0 3 * * *`. The event is published at each of its times, until it is cancelled. Without
   * a `key`, an equal event replaces it, so a program may publish it at each start.
   */
  readonly cron?: string | undefined;
  /**
   * The time zone of `cron`, such as `Europe/Berlin`.
   *
   * @default the zone of this process
   */
  readonly timeZone?: string | undefined;
  /**
   * Time to live (TTL) in milliseconds, from when the event is due. After it, no subscriber or worker receives the
   * event.
   */
  readonly ttlMs?: number | undefined;
  /**
   * Priority of the event as a job: an integer from -100 to 100. A group runs the highest priority first.
   *
   * @default {0}
   */
  readonly priority?: number | undefined;
  /**
   * Whether the event becomes the retained event of its topic, which `from: "retained"` returns. An empty string as the
   * value clears that state instead.
   *
   * @default {false}
   */
  readonly retain?: boolean | undefined;
  /** Metadata of the value, such as its `content-type`. */
  readonly headers?: EventHeaders | undefined;
}

/** Options of {@linkcode Bus.subscribe}. */
export interface SubscribeOptions {
  /**
   * The stored events to begin with. Live events follow, and none is missed or repeated in between.
   *
   * - `"now"`: none.
   * - `"start"`: all.
   * - `{ after }`: those after the event with this id, or after this {@linkcode Subscription.position}.
   * - `{ last }`: the last so many. With `before`, it begins so many before the event with that id.
   * - `{ since }`: those dated from this time on, written as for `ollie sub --since`.
   * - `"latest"`: the last one of each topic.
   * - `"retained"`: the last one of each topic that was published with `retain: true`.
   *
   * @default {"now"}
   */
  readonly from?: StartPosition | undefined;
  /**
   * Where the subscription ends, if it does. `"now"`: after the events that are stored when it begins. `{ before }`:
   * after the events dated before this time, once it has come.
   */
  readonly until?: "now" | { readonly before: string } | undefined;
  /**
   * Remembers which events have been handled, so that the next subscription with the same cursor resumes there. It is
   * the path of a file, or a store of your own. `from` applies only if the cursor is new, and its default is then
   * `"start"`. Use one cursor for one bus, in one process at a time. A `Spoke` refuses it.
   */
  readonly cursor?: string | CursorStore | undefined;
  /**
   * Whether the cursor may take filters that it has not had. Their events before its position are skipped. Otherwise
   * such a subscription fails with the code `conflict`.
   *
   * @default {false}
   */
  readonly widenCursor?: boolean | undefined;
  /**
   * When an event counts as handled, where there is a cursor. `"next"`: when the loop asks for the next event.
   * `"manual"`: when the subscriber calls {@linkcode BusEvent.ack}, in any order, before it cancels the subscription.
   *
   * @default {"next"}
   */
  readonly ack?: "next" | "manual" | undefined;
  /** Cancels the subscription when it is aborted. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Receives a gap: events were removed, cannot be read, or may have been missed while a hub was unreachable. It is
   * called in their place among the other events, then the subscription continues. If it throws, `next()` rejects.
   *
   * @default a warning on the console
   */
  readonly onGap?: ((gap: BusError) => void) | undefined;
}

/**
 * The events of a subscription. Leaving a `for await` loop cancels it, and so do `await using` and its `signal`.
 *
 * @typeParam Event type of the events
 */
export interface Subscription<Event = BusEvent> extends AsyncIterableIterator<Event, undefined>, AsyncDisposable {
  /** Resolves once no event published from then on can be missed. Rejects if the subscription cannot begin. */
  readonly ready: Promise<void>;
  /**
   * The position after the events that `next()` has returned. A subscription with the same filters and
   * `from: { after: position }` continues there. It is `undefined` if the bus stores no events, and may be while the
   * events of `"latest"` or `"retained"` come.
   */
  readonly position: Position | undefined;
  /**
   * Returns the next event; `done` once the subscription is cancelled, or the bus is closed.
   *
   * @throws {SlowConsumerError} If the bus stores no events, and more than 16 MiB of them were waiting to be read.
   * @throws {BusError} If the subscription has failed. It then has no more events.
   */
  next(): Promise<IteratorResult<Event, undefined>>;
  /** Cancels the subscription. */
  return(): Promise<IteratorResult<Event, undefined>>;
}

/**
 * Options of {@linkcode Bus.work}.
 *
 * @typeParam Taken type of the jobs
 */
export interface WorkOptions<Taken = Job> extends WorkerSettings {
  /**
   * Maximum number of jobs that the worker handles at once.
   *
   * @default {1}
   */
  readonly concurrency?: number | undefined;
  /**
   * Maximum time of an attempt, in milliseconds. Then `job.signal` is aborted, and the attempt has failed, whatever the
   * handler returns. A handler that still runs a second later is abandoned: it may run beside the next attempt.
   *
   * @default no limit
   */
  readonly timeoutMs?: number | undefined;
  /**
   * Time for which a worker that closes waits for its jobs, in milliseconds. It then stops them as after `timeoutMs`,
   * but their attempts do not count.
   *
   * @default no limit
   */
  readonly closeTimeoutMs?: number | undefined;
  /**
   * Receives the error of each attempt that has thrown or timed out. The group records the error in any case.
   *
   * @default a warning on the console, with the error's stack and causes
   */
  readonly onError?: ((error: unknown, job: Taken) => void) | undefined;
  /**
   * Whether the worker answers requests: with the handler's result, or with its error's message once the job is dead.
   * Each client that may publish the group's events can then read both.
   *
   * @default {false}
   */
  readonly reply?: boolean | undefined;
  /** Closes the worker when it is aborted. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Options of {@linkcode Bus.workInBatches}. `concurrency` counts batches, and `timeoutMs` applies to each call.
 *
 * @typeParam Taken type of the jobs
 */
export interface BatchWorkOptions<Taken = Job> extends Omit<WorkOptions<Taken>, "reply"> {
  /**
   * Maximum number of jobs in a batch. A batch is also full at 10 MiB of payloads. Times `concurrency`, this is 10,000
   * at most.
   *
   * @default {100}
   */
  readonly batchSize?: number | undefined;
  /**
   * Maximum time for which a job waits for its batch to fill, in milliseconds. During {@linkcode Worker.drain}, a batch
   * begins as soon as no further job is ready. It also does if further jobs wait for it, under an order or a limit.
   *
   * @default {1000}
   */
  readonly batchWaitMs?: number | undefined;
}

/** A worker that calls a function for each job, or for each batch. */
export interface Worker extends AsyncDisposable {
  /** Resolves once the group exists, so that it receives each later event. Rejects if the worker could not join. */
  readonly ready: Promise<void>;
  /**
   * Resolves once the worker has closed. Rejects if it cannot continue, for example because its token was revoked.
   * Like any rejection, that ends the process unless the program handles it.
   */
  readonly closed: Promise<void>;
  /**
   * Takes no more jobs, and resolves once the running ones have ended and their answers are recorded. So a handler
   * that calls this method must not await it. Aborting the worker's signal and closing its bus do the same.
   */
  close(): Promise<void>;
  /**
   * Waits until no job that the worker's filters select is waiting, running or retrying. It does not wait
   * for events that are not due yet. The worker stays open.
   *
   * @returns the number of those jobs that are dead
   * @throws {BusError} If the worker closes before, or the bus cannot list its groups.
   */
  drain(): Promise<{ readonly dead: number }>;
}

/**
 * The delayed and the recurring events of a bus. A restricted token has only those of its own name.
 *
 * @typeParam EventName the names of the bus's events
 */
export interface Later<EventName extends AnyName = Name> {
  /** Lists the events in the order in which they are due. */
  list(): Promise<readonly (DelayedEvent & { readonly name: TypeAndId })[]>;
  /**
   * Reads an event with its value. Its `time` is when it is due next.
   *
   * @param id the id that `publish` has returned
   * @returns `undefined` if there is none with this id
   */
  read(id: string): Promise<BusEvent | undefined>;
  /**
   * Cancels an event.
   *
   * @param event the id that `publish` has returned, or the name and the `key` that it was called with. At a hub with
   * tokens, each user has keys of their own
   * @returns `false` if there is none: it may have been published, or cancelled before
   */
  cancel(event: string | { readonly name: EventName; readonly key: string }): Promise<boolean>;
}
