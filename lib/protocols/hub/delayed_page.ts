/**
 * The request and the response of `GET /later/page`, with which a client browses many delayed events.
 *
 * @module
 */
import type { EventHead } from "../../core/event/event.ts";

/** The events that a page can have: all, those that are published once, or those that recur. */
export const DELAYED_KINDS = ["all", "delayed", "recurring"] as const;

/** Selects a page. */
export interface DelayedPageQuery {
  readonly kind: typeof DELAYED_KINDS[number];
  /** A filter with wildcards, or else a part of the topic. */
  readonly topic: string;
  /** Words that an event has in its id, topic, key, schedule or payload, in any case. */
  readonly search?: string | undefined;
  /** Number of matching events before the page. */
  readonly offset: number;
  /** Maximum number of events on the page. */
  readonly limit: number;
}

/** An event on a page. Its `time` is when it is due next. */
export interface DelayedSummary extends EventHead {
  /** The key with which the event was published. */
  readonly key?: string;
  /** The cron expression and its time zone, if the event recurs. */
  readonly cron?: string;
  readonly tz?: string;
  /** Length of the payload in bytes, unless the hub cannot read it. */
  readonly size?: number;
  /** The start of the payload, if that is text. */
  readonly preview?: string;
  /** The user who has scheduled the event. */
  readonly author?: string;
}

/** A page. It counts only the events that the client may read. */
export interface DelayedPage {
  /** Number of events of each kind, whatever the query. */
  readonly delayed: number;
  readonly recurring: number;
  /** Number of events that match the query, on all pages. */
  readonly matching: number;
  /** The events, in the order in which they are due. */
  readonly events: readonly DelayedSummary[];
}
