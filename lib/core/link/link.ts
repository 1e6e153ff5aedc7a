/**
 * Copies events from one bus to another, at least once.
 *
 * Links may form a cycle. An event carries the identities of the buses that it has been on, its `via`. Each link adds
 * the identity of its source. A link copies no event to a bus that the event has been on. If two links bring the same
 * event to a bus, its origin lets the bus recognize it.
 *
 * @module
 */
import { queueMacrotask } from "../../platform/async/event_loop.ts";
import { computeBackoffMs, waitAtMost, waitForAbort } from "../../platform/async/timers.ts";
import { pluralize } from "../../platform/encoding/plural.ts";
import { BusError, RefusedEventError } from "../../platform/errors/bus_error.ts";
import { guardCallbacks } from "../../platform/runtime/callbacks.ts";
import {
  acceptAny,
  BOOLEAN,
  checkOptions,
  FUNCTION,
  OBJECT,
  type OptionRules,
  SIGNAL,
  TEXT,
  TEXT_LIST,
} from "../../platform/runtime/options.ts";
import { realTime } from "../../platform/time/clock.ts";
import type { RawBus, RawSubscribeOptions } from "../bus/bus.ts";
import { type BusHandle, unwrapBus } from "../bus/handle.ts";
import { MAX_HOPS } from "../bus/identity.ts";
import type { CursorStore } from "../bus/position/cursor_store.ts";
import { findOrigin, hasImpliedId, markCopy, UNKNOWN_BUS } from "../bus/publish/origin.ts";
import type { DurableOptions } from "../bus/subscription/durable.ts";
import type { RawEvent } from "../event/event.ts";
import { addTtlHeader, isExpired } from "../event/headers.ts";
import { sanitizeTopic } from "../event/topic.ts";
import { unescapeProgramFilter } from "../filter/foreign_wildcard.ts";
import { SourceReader } from "./source_reader.ts";
import { Transfers } from "./transfers.ts";

/** A bus, and its name in the messages of {@linkcode link}. */
export interface LinkEnd {
  /** The bus. */
  readonly bus: BusHandle;
  /** The name of the bus in errors and in the log, such as its address. */
  readonly name: string;
  /**
   * Whether the bus exists. A link needs the identity of its source, but asking a directory or a SQLite bus for its
   * identity creates it. With this function, a link asks only a source that exists.
   *
   * @default a function that returns true
   */
  readonly exists?: (() => boolean) | undefined;
}

/** Options of {@linkcode link}. */
export interface LinkOptions {
  /**
   * Which events to copy: one filter or several.
   *
   * @default {">"}
   */
  readonly filter?: string | readonly string[] | undefined;
  /**
   * Keeps the position between runs, as the `cursor` of a subscription does. A link with a new cursor begins with
   * the stored events. A link without a cursor copies the events published from now on.
   */
  readonly cursor?: string | CursorStore | undefined;
  /** Whether the cursor may take filters that it has not had, as in a subscription. `@default {false}` */
  readonly widenCursor?: boolean | undefined;
  /** Closes the link when aborted, also one that has not begun. */
  readonly signal?: AbortSignal | undefined;
  /** Receives messages for the operator, such as that a bus is unreachable. `@default {console.error}` */
  readonly log?: ((message: string) => void) | undefined;
  /**
   * Receives the message when the link skips events and continues: a gap, or an unreadable or refused event.
   *
   * @default the function `log`
   */
  readonly onLoss?: ((message: string) => void) | undefined;
}

const RULES: OptionRules<LinkOptions> = {
  filter: acceptAny(TEXT, TEXT_LIST),
  cursor: acceptAny(TEXT, OBJECT),
  widenCursor: BOOLEAN,
  signal: SIGNAL,
  log: FUNCTION,
  onLoss: FUNCTION,
};

/** A running copy from one bus to another. */
export interface Link extends AsyncDisposable {
  /**
   * Resolves when the link has closed. Rejects if it fails, for example because its cursor cannot be written. The link
   * does not fail when a bus is unreachable: it retries until the bus is back.
   */
  readonly finished: Promise<void>;
  /**
   * Stops the link, and waits up to 5 s for the events in flight. A link without a cursor also copies its backlog in
   * that time, since no later run resumes it.
   *
   * @throws {BusError} If the link has no cursor, and has dropped events since the time did not suffice.
   * @throws what `finished` rejects with
   */
  close(): Promise<void>;
}

/** How long events in flight may take to arrive when a link closes, in milliseconds. */
const DRAIN_TIMEOUT_MS = 5000;

/**
 * Copies events from one bus to another until it is closed, as `ollie link` does. Each event arrives at least once, in
 * order. If the target is a directory or a SQLite bus, it stores each event only once, with its original time. The link
 * does not close the buses.
 *
 * @param from the bus to read, or that bus with a name for messages
 * @param to the bus to publish on, or that bus with a name for messages
 * @returns a promise of the link, which resolves once no event published on `from` can be missed
 * @throws {BusError} If both are the same bus, or `from` cannot be subscribed to.
 *
 * @example
 * ```ts
 * import { link, openBus } from "@ollie/ollie";
 * import assert from "node:assert/strict";
 *
 * await using from = await openBus("mem:");
 * await using to = await openBus("mem:");
 * await using _link = await link(from, to, { filter: "color" });
 *
 * await using colors = to.subscribe("color");
 * await from.publish("color", "red");
 * assert.equal((await colors.next()).value?.text(), "red");
 * ```
 */
export async function link(
  from: BusHandle | LinkEnd,
  to: BusHandle | LinkEnd,
  options: LinkOptions = {},
): Promise<Link> {
  checkOptions("link two buses", options, RULES);
  const filter = [options.filter ?? ">"].flat().map(unescapeProgramFilter);
  const source = toLinkEnd(from, "the source bus");
  const target = toLinkEnd(to, "the target bus");
  const stop = new AbortController();
  const signal = options.signal === undefined ? stop.signal : AbortSignal.any([stop.signal, options.signal]);
  // A server that does not answer must not delay the end of the link.
  if (await Promise.race([isSameBus(source, target), waitForAbort(signal)])) {
    throw new BusError(
      "invalid",
      `cannot link ${source.name} to ${target.name}: they are the same bus; name another bus`,
    );
  }
  const { promise: ready, resolve: onReady } = Promise.withResolvers<void>();
  const { log, onLoss = log } = guardCallbacks(options);
  const running = copyAll(source, target, { ...options, filter, signal, log, onLoss, onReady });
  await Promise.race([ready, running]);
  // Since the race, a rejection of `running` counts as handled, and could be lost. So return a new promise. If the
  // caller does not handle its rejection, the program ends.
  const finished = running.then(() => {});
  const close = async () => {
    stop.abort();
    await finished;
  };
  return { finished, close, [Symbol.asyncDispose]: close };
}

/** One end of a link that runs. */
interface RawLinkEnd extends LinkEnd {
  readonly bus: RawBus;
}

function toLinkEnd(end: BusHandle | LinkEnd, name: string): RawLinkEnd {
  return typeof end === "object" && "bus" in end ? { ...end, bus: unwrapBus(end.bus) } : { bus: unwrapBus(end), name };
}

/**
 * Whether the source and the target are the same bus. Asking a bus for its identity creates the bus, but `link` must
 * not create the source: that is left to its first event.
 */
async function isSameBus(source: RawLinkEnd, target: RawLinkEnd): Promise<boolean> {
  if (source.exists?.() === false) {
    await target.bus.identity();
    // If the source still does not exist, the target is another bus.
    if (!source.exists()) return false;
  }
  return await source.bus.identity() === await target.bus.identity();
}

/** Options of a link that has begun. */
interface CopyOptions extends LinkOptions {
  readonly signal: AbortSignal;
  readonly log: (message: string) => void;
  readonly onLoss: (message: string) => void;
  /** Called once no event can be missed. */
  readonly onReady: () => void;
}

/** Copies events until the signal is aborted. */
async function copyAll(source: RawLinkEnd, target: RawLinkEnd, options: CopyOptions): Promise<void> {
  const { cursor, log, onLoss } = options;
  const failure = new AbortController();
  const signal = AbortSignal.any([options.signal, failure.signal]);
  const transfers = new Transfers({
    target: target.name,
    publish: (event, checkOrder) => copyEvent(event, source, target, checkOrder),
    log,
    onLoss,
    onError: (error) => {
      transfers.close();
      failure.abort(error);
    },
  });
  const hasBacklog = await followSource(source, transfers, { ...options, signal }).finally(() => transfers.close());
  failure.signal.throwIfAborted();
  if (!hasBacklog && transfers.size === 0) return;
  if (cursor !== undefined) {
    return log(`stopped before ${target.name} had all events; the next run resumes at the cursor`);
  }
  const unconfirmed = pluralize(transfers.size, "unacknowledged event");
  const lost = [...transfers.size > 0 ? [unconfirmed] : [], ...hasBacklog ? ["the unread events"] : []].join(" and ");
  throw new BusError(
    "failed",
    `cannot copy all events from ${source.name} to ${target.name}: the link has stopped, and may have lost ${lost}; ` +
      "use a cursor, so that the next run resumes",
  );
}

/**
 * Transfers the events of the source. Subscribes again when the source fails.
 *
 * @returns whether the link has stopped with a backlog of unread events
 */
async function followSource(source: RawLinkEnd, transfers: Transfers, options: CopyOptions): Promise<boolean> {
  const { filter = ">", cursor, widenCursor, signal, onReady, log, onLoss } = options;
  const aborted = waitForAbort(signal);
  const report = ({ message }: BusError) => onLoss(message);
  const subscribe = (options: RawSubscribeOptions | DurableOptions) =>
    source.bus.subscribe(filter, { ...options, includeExpired: true, onGap: report, onUnreadable: report });
  let state: "new" | "there" | "away" = "new";
  for (let failures = 0; !signal.aborted;) {
    // A source that is closed cancels the subscription, but must keep the cursor open for the events in flight.
    const drained = Promise.withResolvers<void>();
    const drain = () => waitAtMost(DRAIN_TIMEOUT_MS, drained.promise);
    // Without a cursor, the subscription outlasts the signal, for its backlog.
    const subscription = subscribe(
      cursor === undefined ? { resumable: true } : { cursor, widenCursor, from: "start", ack: "manual", drain, signal },
    );
    let reader: SourceReader | undefined;
    let stoppedAt: number | undefined;
    try {
      await Promise.race([subscription.ready, aborted]);
      if (signal.aborted) break;
      if (state === "new") {
        onReady();
        // Let the caller of link() continue before the first event. A yield may end within the current macrotask.
        await new Promise<void>(queueMacrotask);
      } else {
        log(`${source.name} is back`);
      }
      state = "there";
      failures = 0;
      reader = new SourceReader(subscription, transfers);
      await Promise.race([reader.finished, aborted]);
      stoppedAt = realTime.now();
      if (cursor !== undefined) return !transfers.hasCapacity;
      // The source was closed.
      if (!signal.aborted) return false;
      let hasBacklog = true;
      await waitAtMost(DRAIN_TIMEOUT_MS, reader.readBacklog(source.bus, subscribe).then(() => hasBacklog = false));
      return hasBacklog;
    } catch (error) {
      if (state === "new" || !(error instanceof BusError)) throw error;
      if (state === "there" && cursor !== undefined) log(`${error.message}; retrying until it works`);
      else if (state === "there") onLoss(`${error.message}; events published until it is back are not copied`);
      state = "away";
      // Once the events in flight are acknowledged, the cursor has the position to resume from.
      await Promise.race([aborted, transfers.drain()]);
      await waitAtMost(computeBackoffMs(failures++), aborted);
    } finally {
      reader?.stop();
      // The cursor is closed with the subscription, so the last events are acknowledged before.
      const elapsedMs = stoppedAt === undefined ? 0 : realTime.now() - stoppedAt;
      await waitAtMost(Math.max(0, DRAIN_TIMEOUT_MS - elapsedMs), transfers.drain());
      drained.resolve();
      await subscription.return();
    }
  }
  return false;
}

/** Publishes an event on the target, unless the event has been there. */
async function copyEvent(
  event: RawEvent,
  source: RawLinkEnd,
  target: RawLinkEnd,
  checkOrder: () => void,
): Promise<void> {
  // Ask each time: another bus may have taken over an address.
  const from = await source.bus.identity();
  const to = await target.bus.identity();
  const { time, originalTime = time, payload, via = [] } = event;
  // An event that has come back to the source was copied to the target the first time.
  if (to === from || via.includes(to) || via.includes(from)) return;
  if (via.length >= MAX_HOPS) {
    throw new RefusedEventError(`it has passed through ${via.length} buses, the hop limit of links`);
  }
  const topic = sanitizeTopic(event.topic);
  checkOrder();
  const { capabilities } = target.bus;
  // An expired event still replaces the earlier value of its topic. Only a bus with expiry hides it from all readers.
  if (isExpired(event) && !capabilities.expiry) return;
  const origin = findOrigin({ ...event, time: originalTime }, from);
  // The rows of two buses may have been imported with the same ids.
  const bus = origin.bus === UNKNOWN_BUS && !hasImpliedId(origin) ? via[0] ?? from : origin.bus;
  // The target may date the copy anew, or have another clock.
  const headers = isExpired(event) ? addTtlHeader(event.headers, 0) : event.headers;
  const options = { via: [...via, from], ...markCopy({ ...origin, bus }, headers) };
  // If an event fails, those behind it must not overtake its retry.
  await (target.bus.enqueue?.(topic, payload, options, target) ?? target.bus.publish(topic, payload, options));
}
