/**
 * The frames that a hub sends. It encodes each event and each batch once, however many clients receive it.
 *
 * @module
 */
import type { Position } from "../../../core/bus/position/position.ts";
import { type BusEvent, needsTextMark, removeTextMark, TEXT_MARK } from "../../../core/event/event.ts";
import { sanitizeTopic } from "../../../core/event/topic.ts";
import { measureUtf8 } from "../../../platform/encoding/bytes.ts";
import { QUOTE, stringifyJson } from "../../../platform/encoding/json.ts";
import { appendMembers, formatEnvelope, formatJsonEnvelope } from "../../../protocols/hub/envelope.ts";

/**
 * A text with its length.
 *
 * The hub makes it once, however many clients receive it.
 */
export interface Frame {
  /** The text. */
  readonly text: string;
  /** Its length in bytes of UTF-8. */
  readonly bytes: number;
  /** When the event was published; `undefined` for other messages, and for copies. */
  readonly time: string | undefined;
  /** Number of slow clients that it is queued for. Only `BacklogBudget` changes it. */
  queues: number;
}

/** Frames that several send queues may share. So none of them may change the list. */
export interface FrameList {
  /** The frames, in the order to send them. */
  readonly list: readonly Frame[];
  /** Their length together, in bytes. */
  readonly bytes: number;
}

/**
 * Makes a frame of a text.
 *
 * @param text an envelope
 * @param time when its event was published
 */
export function createFrame(text: string, time?: string): Frame {
  return { text, bytes: measureUtf8(text), time, queues: 0 };
}

/**
 * Makes a list of frames.
 *
 * @param list frames, in the order to send them
 */
export function createFrameList(list: readonly Frame[]): FrameList {
  return { list, bytes: list.reduce((sum, { bytes }) => sum + bytes, 0) };
}

/**
 * The members that a client receives besides the event itself: none; its id, time and position; or also the buses
 * that it has been on.
 */
export type MetadataLevel = "none" | "position" | "via";

/** An event with its frames. */
class EncodedEvent {
  /** The event. */
  readonly event: BusEvent;
  /** Its frame without details. */
  readonly plain: Frame;
  /** When it was published, to measure the delivery latency. `undefined` for a copy, since its link has delayed it. */
  readonly #time: string | undefined;
  /** Its frame for clients that have asked for no details. */
  #foundingFrame: Frame | undefined;
  /** The last frame with details. Clients that resume together ask for the same one. */
  #lastMetadataFrame: { readonly members: string; readonly frame: Frame } | undefined;

  constructor(event: BusEvent) {
    this.event = event;
    this.#time = event.via === undefined ? event.time : undefined;
    this.plain = createFrame(formatEnvelope(event), this.#time);
  }

  /**
   * Returns the frame with some details.
   *
   * @param metadataLevel which members to add
   * @param position the position after the event, which depends on the subscription that has returned it
   * @param ref `ref` of the request, if a replay has returned the event
   */
  frame(metadataLevel: MetadataLevel, position?: Position, ref?: unknown): Frame {
    if (metadataLevel === "none") return this.#foundingFrame ??= this.#createStringFrame() ?? this.plain;
    const { id: at, time, via, originalTime: original_time } = this.event;
    const members = stringifyJson(
      metadataLevel === "via" ? { at, time, position, ref, via, original_time } : { at, time, position, ref },
    );
    if (this.#lastMetadataFrame?.members !== members) {
      const text = appendMembers(this.plain.text, members);
      // One comma replaces two braces.
      const bytes = this.plain.bytes + measureUtf8(members) - 1;
      this.#lastMetadataFrame = { members, frame: { text, bytes, time: this.#time, queues: 0 } };
    }
    return this.#lastMetadataFrame.frame;
  }

  /**
   * Returns the frame of a string that looks like JSON; `undefined` for any other payload. A founding client receives
   * the members that its peer sent, without the mark or the `payload_base64` that show how the string is stored.
   */
  #createStringFrame(): Frame | undefined {
    const { topic, payload, headers } = this.event;
    const type = headers?.["content-type"];
    if (type ? type !== TEXT_MARK : payload[0] !== QUOTE) return undefined;
    const value = this.event.value();
    if (!needsTextMark(value)) return undefined;
    const envelope = formatJsonEnvelope(sanitizeTopic(topic), JSON.stringify(value), removeTextMark(headers));
    return createFrame(envelope, this.#time);
  }
}

/** Caches the last encoded event of a hub. */
export class FrameCache {
  #lastEncoded: EncodedEvent | undefined;

  /** Returns an event with its frames. */
  event(event: BusEvent): EncodedEvent {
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
   * Joins frames, one a line.
   *
   * @param frames at least one
   */
  join(frames: readonly Frame[]): Batch {
    if (frames.length === 1) return frames[0];
    const cached = this.#frames;
    if (cached === frames) return this.#joined;
    if (cached.length !== frames.length || cached.some((frame, index) => frame !== frames[index])) {
      this.#frames = frames;
      this.#joined = {
        text: frames.map(({ text }) => text).join("\n"),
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
  /** Their topic. */
  readonly topic: string;
  /** The events, the oldest first, each with the position after it. */
  readonly events: { readonly encoded: EncodedEvent; readonly position: Position | undefined }[] = [];
  readonly #frames: { [Key in MetadataLevel]?: FrameList } = {};

  /** @param topic All the events have this topic. */
  constructor(topic: string) {
    this.topic = topic;
  }

  /** Returns the frames of its events. Add no event after the first call. */
  frames(metadataLevel: MetadataLevel): FrameList {
    return this.#frames[metadataLevel] ??= createFrameList(
      this.events.map(({ encoded, position }) => encoded.frame(metadataLevel, position)),
    );
  }
}
