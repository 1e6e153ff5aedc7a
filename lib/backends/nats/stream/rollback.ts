/**
 * Finds where a reader continues in a stream that may have lost its last events, by a power cut or a restore. NATS
 * gives their sequences to new events. Only the time when it stored an event distinguishes these from the lost ones.
 *
 * @module
 */
import type { GapError } from "../../../core/event/errors.ts";
import { formatTime } from "../../../platform/time/clock.ts";
import { createOffset, formatEventId, type Offset, parseServerTime } from "../event_id.ts";
import { createReplacedGap, findLastRemoved } from "./gap.ts";
import { StreamReplay } from "./replay.ts";
import { isPermanentError, type Stream, type StreamState } from "./stream.ts";

/** Where a reader continues. */
export interface Resumption {
  readonly after: Offset;
  /** The gap, if the stream has lost the reader's offset. */
  readonly gap?: GapError;
}

/**
 * Checks an offset from before an interruption against the stream as it is now.
 *
 * @param signal aborts the retries
 */
export async function findResumption(
  stream: Stream,
  state: StreamState,
  offset: Offset,
  signal: AbortSignal,
): Promise<Resumption> {
  const { sequence, streamId, storedAt, passed } = offset;
  const lastRemoved = state.first - 1;
  const rewindTo = async (lastSurvivor: number) => {
    const after = await fetchOffset(stream, Math.max(lastRemoved, Math.min(lastSurvivor, state.last)), signal);
    return { after: { ...after, purges: state.purges }, gap: createReplacedGap(stream, state, formatEventId(offset)) };
  };
  if (streamId !== stream.id) return await rewindTo(0);
  const storedNow = storedAt && (
    (await fetchOffset(stream, sequence, signal)).storedAt ??
      await findLaterStoreTime(stream, state.first, Math.min(sequence, state.last), storedAt, signal)
  );
  if (sequence <= state.last && (storedNow === undefined || storedNow === storedAt)) {
    // Scan skipped events again while they are stored, since others may have their numbers now.
    if (sequence >= findLastRemoved(state)) return { after: { ...offset, passed: sequence } };
    return passed <= state.last ? { after: offset } : await rewindTo(0);
  }
  // Without a time, or after the server's clock was set back, any stored event may be new.
  if (storedAt === undefined || BigInt(storedNow ?? storedAt) < BigInt(storedAt)) return await rewindTo(0);
  const since = formatTime(BigInt(storedAt) + 1n);
  using newEvents = new StreamReplay(stream, stream.toFilterSubjects([">"]), { since }, { signal });
  return await rewindTo(Math.min(sequence - 1, await newEvents.findStartSequence()));
}

/**
 * Returns the offset at a sequence. It has no time if the event was removed, or this user may not fetch it.
 *
 * @param signal aborts the retries
 */
export async function fetchOffset(stream: Stream, sequence: number, signal: AbortSignal): Promise<Offset> {
  const message = sequence === 0 ? null : await fetchMessage(stream, { seq: sequence }, signal);
  return createOffset(stream.id, sequence, message === null ? undefined : `${parseServerTime(message.timestamp)}`);
}

/** Searches a range of sequences for an event that was stored after a time. It stands in for one that was purged. */
async function findLaterStoreTime(stream: Stream, low: number, high: number, storedAt: string, signal: AbortSignal) {
  while (low <= high && high > 0) {
    const seq = Math.ceil((low + high) / 2);
    const next = await fetchMessage(stream, { seq, next_by_subj: ">" }, signal);
    if (next === null || next.seq > high) high = seq - 1;
    else if (parseServerTime(next.timestamp) > BigInt(storedAt)) return `${parseServerTime(next.timestamp)}`;
    else low = next.seq + 1;
  }
}

function fetchMessage(stream: Stream, request: { seq: number; next_by_subj?: string }, signal: AbortSignal) {
  const fetchOnce = () =>
    stream.fetchMessage(request).catch((error) => {
      if (isPermanentError(error)) return null;
      throw error;
    });
  return stream.requestWithRetry(fetchOnce, () => !signal.aborted);
}
