/**
 * Finds where a reader continues in a stream that may have lost its last events, by a power cut or a restore. NATS
 * gives their sequences to new events. Only the time when it stored an event distinguishes these from the lost ones.
 *
 * @module
 */
import type { GapError } from "../../../core/event/errors.ts";
import { formatTime } from "../../../platform/time/clock.ts";
import { createOffset, formatEventId, type Offset, parseServerTime } from "../event_id.ts";
import { createReplacedGap } from "./gap.ts";
import { StreamReplay } from "./replay.ts";
import { isPermanentError, type Stream, type StreamState } from "./stream.ts";

/** Where a reader continues. */
export interface Resumption {
  readonly after: Offset;
  /** Is set if the stream has lost the reader's offset. */
  readonly gap?: GapError;
}

/**
 * Checks an offset from before an interruption against the stream as it is now.
 *
 * @param signal ends the retries
 */
export async function findResumption(
  stream: Stream,
  state: StreamState,
  offset: Offset,
  signal: AbortSignal,
): Promise<Resumption> {
  const { sequence, streamId, storedAt, passed } = offset;
  const lastRemoved = state.first - 1;
  const rewindTo = async (lastSurvivor: number) => ({
    after: await fetchOffset(stream, Math.max(lastRemoved, Math.min(lastSurvivor, state.last)), signal),
    gap: createReplacedGap(stream, state, formatEventId(offset)),
  });
  if (streamId !== stream.id) return await rewindTo(0);
  const storedNow = storedAt && (await fetchOffset(stream, sequence, signal)).storedAt;
  if (sequence <= state.last && (storedNow === undefined || storedNow === storedAt)) {
    // Scan skipped events again while they are stored, since others may have their numbers now.
    if (sequence >= lastRemoved) return { after: { ...offset, passed: sequence } };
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
 * @param signal ends the retries
 */
export async function fetchOffset(stream: Stream, sequence: number, signal: AbortSignal): Promise<Offset> {
  const fetchMessage = () =>
    stream.manager.streams.getMessage(stream.name, { seq: sequence }).catch((error) => {
      if (isPermanentError(error)) return null;
      throw error;
    });
  const message = sequence === 0 ? null : await stream.requestWithRetry(fetchMessage, () => !signal.aborted);
  return createOffset(stream.id, sequence, message === null ? undefined : `${parseServerTime(message.timestamp)}`);
}
