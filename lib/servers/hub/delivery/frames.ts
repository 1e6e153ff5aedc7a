/**
 * The frames that a hub sends. It encodes each event and each batch once, however many clients receive it.
 *
 * @module
 */
import type { Position } from "../../../core/bus/position/position.ts";
import { readText } from "../../../core/event/charset.ts";
import { decodeValue } from "../../../core/typed/values.ts";
import { needsTextMark, type RawEvent, removeTextMark, TEXT_MARK } from "../../../core/event/event.ts";
import { computeRemainingMs, findExpiry, hasPassed, isRetained, RETAIN_HEADER } from "../../../core/event/headers.ts";
import { sanitizeTopic } from "../../../core/event/topic.ts";
import { measureUtf8 } from "../../../platform/encoding/bytes.ts";
import { QUOTE, stringifyJson } from "../../../platform/encoding/json.ts";
import { realTime } from "../../../platform/time/clock.ts";
import { appendFields, EXPIRY_NOTICE, formatEnvelope, formatJsonEnvelope } from "../../../protocols/hub/envelope.ts";
import { BATCH_SEPARATOR } from "../../../protocols/hub/framing.ts";

/** Milliseconds by which the remaining time in a frame may be too long. Until then, the clients share one text. */
const REMAINING_TIME_TOLERANCE_MS = 10;

/**
 * A text with its length.
 *
 * The hub makes it once, however many clients receive it.
 */
export interface Frame {
  /** The text. */
  readonly text: string;
  /** The text's length in bytes of UTF-8. */
  readonly bytes: number;
  /** When the event was published; `undefined` for other messages, and for copies. */
  readonly time: string | undefined;
  /** Number of slow clients that the frame is queued for. Only `BacklogBudget` changes it. */
  queues: number;
  /** If the event has a time to live: returns the frame to write at this moment, or `undefined` to write none. */
  readonly refresh: (() => Frame | undefined) | undefined;
}

/** A list of frames that several send queues may share, so none may change it. */
export interface FrameList {
  /** The frames, in the order to send them. */
  readonly list: readonly Frame[];
  /** Total length of the frames, in bytes. */
  readonly bytes: number;
}

/**
 * Creates a frame from the text of an envelope.
 *
 * @param time when the envelope's event was published
 */
export function createFrame(text: string, time?: string): Frame {
  return { text, bytes: measureUtf8(text), time, queues: 0, refresh: undefined };
}

/** Adds to an envelope how long its event has yet to live, if that expires. */
function addRemainingTime(envelope: string, expires: number | undefined): string {
  return appendFields(envelope, JSON.stringify({ expires_in_ms: computeRemainingMs(expires) }));
}

/**
 * Lets the frame of an expiring event report the time that remains when it is written, or a notice once none does.
 *
 * @param fields the details in the frame. A frame of the basic protocol has none, and is dropped without a notice
 */
function addRefresh(frame: Frame, expires: number | undefined, event: RawEvent, fields?: string): Frame {
  if (expires === undefined) return frame;
  if (fields === undefined) return { ...frame, refresh: () => hasPassed(expires) ? undefined : frame };
  const headers = isRetained(event.headers) ? { [RETAIN_HEADER]: "true" } : undefined;
  const notice = { type: EXPIRY_NOTICE, id: sanitizeTopic(event.topic), payload: null, headers };
  let [current, createdAt] = [frame, -Infinity];
  const refresh = () => {
    if (hasPassed(expires)) return createFrame(appendFields(JSON.stringify(notice), fields));
    if (realTime.now() - createdAt <= REMAINING_TIME_TOLERANCE_MS) return current;
    [current, createdAt] = [createFrame(addRemainingTime(frame.text, expires)), realTime.now()];
    return current;
  };
  return { ...frame, refresh };
}

/**
 * Creates a list of frames.
 *
 * @param list frames, in the order to send them
 */
export function createFrameList(list: readonly Frame[]): FrameList {
  return { list, bytes: list.reduce((sum, { bytes }) => sum + bytes, 0) };
}

/**
 * The fields that a client receives besides the event itself: none; its id, time and position; or also the buses
 * that it has been on.
 */
export type MetadataLevel = "none" | "position" | "via";

/** An event with its frames. */
class EncodedEvent {
  /** The event. */
  readonly event: RawEvent;
  /** The event's frame without metadata. */
  readonly plain: Frame;
  /**
   * When the event was published, to measure the delivery latency. `undefined` for a copy, since its link has delayed
   * it.
   */
  readonly #time: string | undefined;
  readonly #expires: number | undefined;
  /** The event's frame for clients of the basic protocol, which have asked for no metadata. */
  #basicFrame: Frame | undefined;
  /** The last frame with details. Clients that resume together ask for the same one. */
  #lastMetadataFrame: { readonly fields: string; readonly frame: Frame } | undefined;

  constructor(event: RawEvent) {
    this.event = event;
    this.#time = event.via === undefined ? event.time : undefined;
    this.#expires = findExpiry(event);
    this.plain = addRefresh(createFrame(formatEnvelope(event), this.#time), this.#expires, event);
  }

  /**
   * Returns the event's frame with the requested metadata.
   *
   * @param metadataLevel which fields to add
   * @param position the position after the event, which depends on the subscription that has returned it
   * @param ref `ref` of the request, if a replay has returned the event
   */
  frame(metadataLevel: MetadataLevel, position?: Position, ref?: unknown): Frame {
    if (metadataLevel === "none") return this.#basicFrame ??= this.#createStringFrame() ?? this.plain;
    const { id: at, time, via, originalTime: original_time } = this.event;
    const fields = stringifyJson(
      metadataLevel === "via" ? { at, time, position, ref, via, original_time } : { at, time, position, ref },
    );
    if (this.#lastMetadataFrame?.fields !== fields) {
      const text = appendFields(this.plain.text, fields);
      // One comma replaces two braces.
      const bytes = this.plain.bytes + measureUtf8(fields) - 1;
      const frame = { text, bytes, time: this.#time, queues: 0, refresh: undefined };
      this.#lastMetadataFrame = { fields, frame: addRefresh(frame, this.#expires, this.event, fields) };
    }
    return this.#lastMetadataFrame.frame;
  }

  /** Returns the event's envelope for a message that nests it, with the time that remains at this moment. */
  formatNested(metadataLevel: MetadataLevel): string {
    return addRemainingTime(this.frame(metadataLevel).text, this.#expires);
  }

  /**
   * Returns the frame of a string that looks like JSON; `undefined` for any other payload. A basic client receives
   * the fields that its peer sent, without the mark or the `payload_base64` that show how the string is stored.
   */
  #createStringFrame(): Frame | undefined {
    const { topic, payload, headers } = this.event;
    const type = headers?.["content-type"];
    if (type ? type !== TEXT_MARK : payload[0] !== QUOTE) return undefined;
    const value = decodeValue(this.event);
    if (!needsTextMark(value)) return undefined;
    const json = JSON.stringify(value);
    // White space and other escapes survive only in `payload_base64`.
    if (!type && readText(payload) !== json) return undefined;
    const envelope = formatJsonEnvelope(sanitizeTopic(topic), json, removeTextMark(headers));
    return addRefresh(createFrame(envelope, this.#time), this.#expires, this.event);
  }
}

/** Caches the last encoded event of a hub. */
export class FrameCache {
  #lastEncoded: EncodedEvent | undefined;

  /** Returns an event with its frames. */
  event(event: RawEvent): EncodedEvent {
    if (this.#lastEncoded?.event !== event) this.#lastEncoded = new EncodedEvent(event);
    return this.#lastEncoded;
  }
}

/** Frames that are sent as one. */
export type Batch = Pick<Frame, "text" | "bytes">;

/**
 * Joins frames into one for clients that accept batches. Clients of the same topics are sent the same batches, so the
 * last one is kept.
 */
export class BatchCache {
  #frames: readonly Frame[] = [];
  #joined: Batch = { text: "", bytes: 0 };

  /**
   * Joins frames into a batch, one frame a line.
   *
   * @param frames at least one frame
   */
  join(frames: readonly Frame[]): Batch {
    if (frames.length === 1) return frames[0];
    const cached = this.#frames;
    if (cached === frames) return this.#joined;
    if (cached.length !== frames.length || cached.some((frame, index) => frame !== frames[index])) {
      this.#frames = frames;
      this.#joined = {
        text: frames.map(({ text }) => text).join(BATCH_SEPARATOR),
        bytes: frames.reduce((sum, { bytes }) => sum + bytes + 1, -1),
      };
    }
    return this.#joined;
  }
}

/**
 * Consecutive events that have the same receivers. Each receiver is given all of them at once, and the receivers share
 * one list of frames.
 */
export class DeliveryGroup {
  /** The topic of all events in the group. */
  readonly topic: string;
  /** The events, the oldest first, each with the position after it. */
  readonly events: { readonly encoded: EncodedEvent; readonly position: Position | undefined }[] = [];
  readonly #frames: { [Key in MetadataLevel]?: FrameList } = {};

  constructor(topic: string) {
    this.topic = topic;
  }

  /** Returns the frames of the group's events. Add no event after the first call. */
  frames(metadataLevel: MetadataLevel): FrameList {
    return this.#frames[metadataLevel] ??= createFrameList(
      this.events.map(({ encoded, position }) => encoded.frame(metadataLevel, position)),
    );
  }
}
