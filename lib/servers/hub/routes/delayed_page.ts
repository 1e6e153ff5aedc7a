/**
 * Selects a page of delayed events for a client, and reads the start of their payloads.
 *
 * @module
 */
import type { DelayedEvent, DelayedEvents } from "../../../core/bus/delayed.ts";
import { UnreadableEventError } from "../../../core/event/errors.ts";
import { compileFilter, isLiteral } from "../../../core/filter/filter.ts";
import { isTimeSliceOver, yieldToEventLoop } from "../../../platform/async/event_loop.ts";
import type { DelayedPage, DelayedPageQuery, DelayedSummary } from "../../../protocols/hub/delayed_page.ts";
import type { Access } from "../../auth/access.ts";

/** Maximum bytes of a payload in its preview. */
const PREVIEW_BYTES = 200;

/**
 * Returns a page of the events that a client may read.
 *
 * @throws {FilterError} If the topic of the query has wildcards, and is not a filter.
 */
export async function readDelayedPage(
  later: DelayedEvents,
  { kind, topic, offset, limit }: DelayedPageQuery,
  access: Access | undefined,
): Promise<DelayedPage> {
  const matchesTopic = isLiteral(topic) ? (other: string) => other.includes(topic) : compileFilter(topic);
  const counts = { delayed: 0, recurring: 0, matching: 0 };
  const events: DelayedSummary[] = [];
  for (const event of await later.list()) {
    if (isTimeSliceOver()) await yieldToEventLoop();
    if (access?.mayRead(event.topic) === false) continue;
    const eventKind = event.cron === undefined ? "delayed" : "recurring";
    counts[eventKind]++;
    if ((kind !== "all" && kind !== eventKind) || !matchesTopic(event.topic)) continue;
    counts.matching++;
    // One at a time, since each payload may have 10 MiB.
    if (counts.matching > offset && events.length < limit) events.push(await summarizeEvent(later, event, access));
  }
  return { ...counts, events };
}

async function summarizeEvent(
  later: DelayedEvents,
  { id, time, topic, cron, timeZone: tz }: DelayedEvent,
  access: Access | undefined,
): Promise<DelayedSummary> {
  const summary = { id, time, topic, cron, tz, cancellable: access?.mayPublish(topic) ?? true };
  try {
    const { payload } = await later.read(id) ?? {};
    return payload === undefined ? summary : { ...summary, size: payload.length, preview: decodePreview(payload) };
  } catch (error) {
    // The file of another user must not hide the other events.
    if (error instanceof UnreadableEventError) return summary;
    throw error;
  }
}

/** Returns the start of a payload; `undefined` if that is not UTF-8. */
function decodePreview(payload: Uint8Array): string | undefined {
  const decoder = new TextDecoder("utf-8", { fatal: true });
  try {
    // With `stream`, the decoder holds back a character that the cut has split.
    return decoder.decode(payload.subarray(0, PREVIEW_BYTES), { stream: payload.length > PREVIEW_BYTES });
  } catch {
    return undefined;
  }
}
