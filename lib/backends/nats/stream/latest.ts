/**
 * Reads the last event of each topic of a stream, while publishers go on.
 *
 * @module
 */
import type { LogQuery } from "../../../core/bus/subscription/log.ts";
import type { GapError } from "../../../core/event/errors.ts";
import type { RawEvent } from "../../../core/event/event.ts";
import { isLiteral } from "../../../core/filter/filter.ts";
import { fetchStoredEvent } from "../message.ts";
import { hasExactSubjects, topicToSubject } from "../subject.ts";
import { type Batch, StreamReplay } from "./replay.ts";
import type { Stream } from "./stream.ts";

/** Some of the last events, and a gap if the stream has removed others since the search began. */
interface LatestBatch extends Pick<Batch, "arrivals" | "purges"> {
  /** Whether an earlier event of the stream was left out, which a subscriber must still get when it resumes. */
  readonly followsOmission?: boolean;
}

/**
 * The last events. Their topics match the subjects of the filters, which may be more. An event that is published during
 * the search may be missing, so a live subscriber continues after the last one that it gets here.
 */
export interface LatestEvents {
  /** Number of topics when the search began. */
  readonly count: number;
  readonly batches: Iterable<LatestBatch> | AsyncIterable<LatestBatch>;
}

/** Finds the last events. A query without live events gets one of each topic, even if that is replaced meanwhile. */
export async function findLatest(
  stream: Stream,
  { filters, isLive, signal, reservePage }: Pick<LogQuery, "filters" | "isLive" | "signal" | "reservePage">,
): Promise<LatestEvents> {
  if (filters.length === 0) return { count: 0, batches: [] };
  const hasOneSubject = filters.length === 1 && isLiteral(filters[0]) && hasExactSubjects(stream.prefix, filters[0]);
  const found = hasOneSubject ? await fetchLastEvent(stream, filters[0]) : undefined;
  if (found !== undefined) return { count: found.length, batches: [{ arrivals: found }] };
  const subjects = stream.toFilterSubjects(filters);
  const replay = new StreamReplay(stream, subjects, "latest", { signal, reservePage });
  const count = await replay.countPending();
  const { last } = await stream.requestWithRetry(() => stream.fetchState(), () => !signal.aborted);
  if (isLive) return { count, batches: replay.readBatches(last) };

  async function* readOnePerTopic(): AsyncGenerator<LatestBatch> {
    using _ = replay;
    const seen = new Set<string>();
    let hasOmitted = false;
    for (let storedTopics: readonly string[] | undefined;;) {
      const batch = await replay.read();
      const [before, after]: (RawEvent | GapError)[][] = [[], []];
      for (const arrival of batch.arrivals) {
        const isWanted = arrival instanceof Error || (!seen.has(arrival.topic) && seen.add(arrival.topic));
        if (isWanted) (hasOmitted ? after : before).push(arrival);
        else hasOmitted = true;
      }
      const hasNews = before.length + after.length > 0;
      yield { arrivals: before, purges: batch.purges };
      if (hasOmitted) yield { arrivals: after, purges: batch.purges, followsOmission: true };
      if (batch.isLast && seen.size >= count) return;
      if (!batch.isLast && batch.last < last) continue;
      // A stream that keeps one event of each topic may have removed an event before it was read. Its successor comes
      // after `last`, so read on until no topic is missing. There may be many topics: list them again only after a
      // batch without a new one, since a missing topic may have been removed.
      if (storedTopics === undefined || !hasNews) {
        storedTopics = await listTopics(stream, subjects, signal);
      }
      const missing = storedTopics.filter((topic) => !seen.has(topic));
      if (missing.length === 0) return;
      if (!batch.isLast || hasNews) continue;
      // The replay does not return an event that has become the last of its topic because a later one was deleted.
      for (const topic of missing) yield { arrivals: await fetchLastEvent(stream, topic) ?? [], followsOmission: true };
      return;
    }
  }
  return { count, batches: readOnePerTopic() };
}

/** Lists the stored topics. The server would send up to 100,000 in one message, too many for the link of a leaf node. */
async function listTopics(stream: Stream, subjects: readonly string[], signal: AbortSignal) {
  if (!stream.isRemote) return await stream.requestWithRetry(() => stream.listTopics(subjects), () => !signal.aborted);
  const topics = new Set<string>();
  for await (const events of new StreamReplay(stream, subjects, "latest", { signal, headersOnly: true }).readEvents()) {
    for (const { topic } of events) topics.add(topic);
  }
  return [...topics];
}

/**
 * Fetches the last event of one topic. In a stream of 1,000,000 events, this takes 2 ms, and a consumer 100 ms.
 *
 * @returns the event, or none; `undefined` if the server does not answer, or does not permit the request
 */
async function fetchLastEvent(stream: Stream, topic: string): Promise<RawEvent[] | undefined> {
  try {
    const event = await stream.largeReads.run(
      () => fetchStoredEvent(stream, { last_by_subj: topicToSubject(stream.prefix, topic) }),
      (event) => event?.payload.length ?? 0,
    );
    return event === undefined ? [] : [event];
  } catch {
    return undefined;
  }
}
